package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/weir-lb/weir/node/control"
)

// nodeVerbs are the commands of `weir node`.
func nodeVerbs() []subcommand {
	return []subcommand{
		{"drain", "", "send clients to other nodes, for a reboot say, and wait until they have gone", 0, 0, []string{"--timeout", "--force"}, drainNode},
		{"up", "", "take clients as before", 0, 0, nil, nodeUp},
	}
}

const (
	// drainLook is how often the clients that are left are counted, and drainQuiet for how long there must be none: who only
	// looks whether the node is ready comes and goes.
	drainLook  = 200 * time.Millisecond
	drainQuiet = time.Second
	// drainTell is how often they are told of.
	drainTell = 2 * time.Second
)

// drained is what is left when the waiting is over.
type drained struct {
	Connections int64 `json:"connections"`
	Requests    int64 `json:"requests"` // in work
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
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // it may take long
	if e.option.timeout != nil {
		ctx, cancel = context.WithTimeout(ctx, *e.option.timeout)
	}
	defer cancel()
	left, err := e.awaitClients(ctx)
	if err != nil {
		return err
	}
	return e.show(left, func(w io.Writer) {
		if left.Connections == 0 {
			fmt.Fprintln(w, "no client is left")
		} else {
			fmt.Fprintf(w, "the time is over; left are %s\n", left)
		}
		fmt.Fprintln(w, "next: \"weir -s quit\" or a reboot, after which the node takes clients again; or \"weir node up\"")
	})
}

// awaitClients waits until no client is left, or ctx ends, and tells on the way how many there are.
func (e *nodeCommand) awaitClients(ctx context.Context) (left drained, err error) {
	quiet, told, before := time.Now(), time.Time{}, drained{}
	for {
		s, err := e.client.Status(context.WithoutCancel(ctx))
		if err != nil {
			return left, err
		}
		now := time.Now()
		if left = (drained{s.Traffic.Active, s.Traffic.Busy}); left.Connections > 0 {
			quiet = now
		}
		if !s.Draining {
			return left, &control.Failure{Code: control.Conflict, Text: "the node takes clients again: somebody ended the draining, or weir was started anew"}
		}
		if !e.option.json && left != before && left.Connections > 0 && now.Sub(told) >= drainTell {
			fmt.Fprintf(e.out, "draining; left are %s\n", left)
			told, before = now, left
		}
		if now.Sub(quiet) >= drainQuiet || !pause(ctx, drainLook) {
			return left, nil
		}
	}
}

// String counts what is left.
func (d drained) String() string {
	return fmt.Sprintf("%d connections, %d requests in work", d.Connections, d.Requests)
}

// pause reports false where ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func nodeUp(ctx context.Context, e *nodeCommand) error {
	return e.done(control.Outcome{}, e.client.Up(ctx), "the node takes clients as before")
}
