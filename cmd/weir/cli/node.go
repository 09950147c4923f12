package cli

import (
	"context"
	"fmt"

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

// checkAddressesCanFailOver returns an error if draining the node would leave a virtual IP on no node, or the routers without a route.
// It is for a running weir that is too old to ask the other nodes.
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

func undrainNode(ctx context.Context, e *commandInvocation) error {
	_, err := lifecycle.UndrainEndpoint.Call(ctx, e.client, nil)
	return e.printChangeResult(admin.Result{}, err, "node returned to service")
}
