package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/weir-lb/weir/node/control"
)

// nodeSubcommands returns the subcommands of `weir node`.
func nodeSubcommands() []subcommand {
	return []subcommand{
		{"drain", "", "send clients to other nodes, for a reboot say, and wait until they have gone", 0, 0, []string{"--timeout", "--force"}, drainNode},
		{"up", "", "take clients as before", 0, 0, nil, nodeUp},
	}
}

const (
	// The remaining clients are counted every drainPollInterval. The count must stay at zero for drainQuietPeriod,
	// because readiness probes come and go.
	drainPollInterval = 200 * time.Millisecond
	drainQuietPeriod  = time.Second
	// drainReportInterval is the minimum time between progress messages.
	drainReportInterval = 2 * time.Second
)

// drainResult is the traffic that remains when the wait ends.
type drainResult struct {
	Connections int64 `json:"connections"`
	Requests    int64 `json:"requests"` // in flight
}

// checkStandby returns an error if draining the node would leave a virtual IP on no node.
func checkStandby(ctx context.Context, c *control.Client) error {
	s, err := c.Status(ctx)
	if err != nil || s.Cluster == nil {
		return err
	}
	for _, a := range s.Cluster.Addresses {
		if a.NoStandby {
			return &control.Failure{Code: control.Conflict, Text: fmt.Sprintf(
				"no other node can take over virtual address %s; start or undrain another node first, or use --force", a.Address)}
		}
	}
	return nil
}

func drainNode(ctx context.Context, e *nodeCommand) error {
	if !e.option.force {
		if err := checkStandby(ctx, e.client); err != nil {
			return err
		}
	}
	if err := e.client.Drain(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // draining may outlast commandTimeout
	if e.option.timeout != nil {
		ctx, cancel = context.WithTimeout(ctx, *e.option.timeout)
	}
	defer cancel()
	left, err := e.waitForDrain(ctx)
	if err != nil {
		return err
	}
	return e.print(left, func(w io.Writer) {
		if left.Connections == 0 {
			fmt.Fprintln(w, "no client is left")
		} else {
			fmt.Fprintf(w, "the time is over; left are %s\n", left)
		}
		fmt.Fprintln(w, "next: \"weir -s quit\" or a reboot, after which the node takes clients again; or \"weir node up\"")
	})
}

// waitForDrain waits until no client is left or ctx ends, and prints progress.
func (e *nodeCommand) waitForDrain(ctx context.Context) (left drainResult, err error) {
	quietSince, lastReport, before := time.Now(), time.Time{}, drainResult{}
	for {
		s, err := e.client.Status(context.WithoutCancel(ctx))
		if err != nil {
			return left, err
		}
		now := time.Now()
		if left = (drainResult{s.Traffic.Active, s.Traffic.Busy}); left.Connections > 0 {
			quietSince = now
		}
		if !s.Draining {
			return left, &control.Failure{Code: control.Conflict, Text: "the node takes clients again: somebody ended the draining, or weir was started anew"}
		}
		if !e.option.json && left != before && left.Connections > 0 && now.Sub(lastReport) >= drainReportInterval {
			fmt.Fprintf(e.out, "draining; left are %s\n", left)
			lastReport, before = now, left
		}
		if now.Sub(quietSince) >= drainQuietPeriod || !sleepContext(ctx, drainPollInterval) {
			return left, nil
		}
	}
}

// String describes the remaining traffic.
func (d drainResult) String() string {
	return fmt.Sprintf("%d connections, %d requests in work", d.Connections, d.Requests)
}

// sleepContext sleeps for d. It returns false if ctx ends first.
func sleepContext(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func nodeUp(ctx context.Context, e *nodeCommand) error {
	return e.printOutcome(control.Outcome{}, e.client.Up(ctx), "the node takes clients as before")
}
