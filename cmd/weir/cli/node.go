package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/monitor"
)

// nodeSubcommands returns the subcommands of `weir node`.
func nodeSubcommands() []subcommand {
	return []subcommand{
		{"drain", "", "Move traffic to other nodes and wait for open connections to close", 0, 0, []string{"--timeout", "--force", "--reason"}, drainNode},
		{"up", "", "Return a drained node to service", 0, 0, []string{"--reason"}, undrainNode},
	}
}

const (
	// While a node drains, its client connections are counted every drainPollInterval. The count must stay at zero for
	// drainQuietPeriod, because readiness probes keep opening short connections.
	drainPollInterval = 200 * time.Millisecond
	drainQuietPeriod  = time.Second
	// drainReportInterval is the minimum time between progress messages.
	drainReportInterval = 2 * time.Second
)

// remainingTraffic counts the connections and requests still open when the wait for a node to drain ends.
type remainingTraffic struct {
	Connections int64 `json:"connections"`
	Requests    int64 `json:"requests"` // requests in flight
}

// checkAddressesCanFailOver returns an error if draining the node would leave a virtual IP on no node, or the routers without a route.
func checkAddressesCanFailOver(ctx context.Context, c *control.Client) error {
	s, err := monitor.StatusEndpoint.Call(ctx, c, nil)
	if err != nil || s.Cluster == nil {
		return err
	}
	if s.BGP.Announces() && s.BGP.NoOtherAnnouncer {
		return &admin.Error{Code: admin.Conflict, Text: "no other node is ready and has a BGP session; " +
			"start another node or return one to service first, or use --force"}
	}
	for _, a := range s.Cluster.VirtualIPs {
		if a.NoStandby {
			return &admin.Error{Code: admin.Conflict, Text: fmt.Sprintf(
				"no other node can take over virtual IP %s; start another node or return one to service first, or use --force", a.Address)}
		}
	}
	return nil
}

func drainNode(ctx context.Context, e *commandInvocation) error {
	if !e.opts.force {
		if err := checkAddressesCanFailOver(ctx, e.client); err != nil {
			return err
		}
	}
	if _, err := lifecycle.DrainEndpoint.Call(ctx, e.client, nil); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // draining may outlast commandTimeout
	if e.opts.drainTimeout != nil {
		ctx, cancel = context.WithTimeout(ctx, *e.opts.drainTimeout)
	}
	defer cancel()
	remaining, err := e.waitForDrain(ctx)
	if err != nil {
		return err
	}
	return e.printResult(remaining, func(w io.Writer) {
		if remaining.Connections == 0 {
			fmt.Fprintln(w, "node drained: no client connections remain")
		} else {
			fmt.Fprintf(w, "timed out waiting for the node to drain; remaining: %s\n", remaining)
		}
		if impaired := impairedNodes(context.WithoutCancel(ctx), e.client); impaired != "" {
			fmt.Fprintf(w, "warning: %s; stopping this node may lose the quorum\n", escapeUnprintable(impaired))
		}
		fmt.Fprintln(w, "you can now stop weir (\"weir -s quit\") or reboot; a restart or \"weir node up\" returns the node to service")
	})
}

// impairedNodes describes the other nodes that cannot act for the cluster, or returns "" if none is known.
func impairedNodes(ctx context.Context, c *control.Client) string {
	list, _ := members.ListEndpoint.Call(ctx, c, nil) // the drain has succeeded regardless
	var impaired []admin.MissingNode
	for _, m := range members.WithoutReplaced(list) {
		if reason := impairmentOf(&m); reason != "" && !m.Self {
			impaired = append(impaired, admin.MissingNode{Node: m.String(), Reason: reason})
		}
	}
	return admin.DescribeNodes(impaired)
}

// waitForDrain waits until no client connections remain or ctx ends, and prints progress.
func (e *commandInvocation) waitForDrain(ctx context.Context) (remaining remainingTraffic, err error) {
	quietSince := time.Now()
	lastReport := time.Time{}
	before := remainingTraffic{}
	for {
		s, err := monitor.StatusEndpoint.Call(context.WithoutCancel(ctx), e.client, nil)
		if err != nil {
			return remaining, err
		}
		now := time.Now()
		remaining = (remainingTraffic{s.Traffic.Active, s.Traffic.InFlight})
		if remaining.Connections > 0 {
			quietSince = now
		}
		if !s.Draining {
			return remaining, &admin.Error{Code: admin.Conflict, Text: "drain canceled: the node was returned to service, or weir was restarted"}
		}
		if !e.opts.printsJSON() && remaining != before && remaining.Connections > 0 && now.Sub(lastReport) >= drainReportInterval {
			fmt.Fprintf(e.out, "draining; remaining: %s\n", remaining)
			lastReport = now
			before = remaining
		}
		if now.Sub(quietSince) >= drainQuietPeriod || !tick.Sleep(ctx, drainPollInterval) {
			return remaining, nil
		}
	}
}

// String describes the remaining traffic.
func (d remainingTraffic) String() string {
	return fmt.Sprintf("%d connections, %d requests in flight", d.Connections, d.Requests)
}

func undrainNode(ctx context.Context, e *commandInvocation) error {
	_, err := lifecycle.UndrainEndpoint.Call(ctx, e.client, nil)
	return e.printChangeResult(admin.Result{}, err, "node returned to service")
}
