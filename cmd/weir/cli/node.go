package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/failover/handover"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
)

// nodeSubcommands returns the subcommands of `weir node`.
func nodeSubcommands() []subcommand {
	return []subcommand{
		{"drain", "", "Move traffic to other nodes and wait for open connections to close", 0, 0, []string{"--timeout", "--force", "--reason"}, drainNode},
		{"up", "", "Return a drained node to service", 0, 0, []string{"--reason"}, undrainNode},
	}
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

// undrainResult is the result of "weir node up".
type undrainResult struct {
	admin.Result
	NotReadyReason string    `json:"not_ready_reason,omitempty"`
	ReturnsAt      time.Time `json:"returns_at,omitzero"`
}

func undrainNode(ctx context.Context, e *commandInvocation) error {
	if _, err := lifecycle.UndrainEndpoint.Call(ctx, e.client, nil); err != nil {
		return err
	}
	state, err := handover.ReadinessEndpoint.Call(ctx, e.client, nil) // the drain has ended regardless
	result := undrainResult{NotReadyReason: state.Reason, ReturnsAt: state.ReturnsAt}
	headline := "node returned to service"
	switch {
	case err != nil:
		result.Note = "cannot tell whether the node takes traffic: " + err.Error()
		headline = "the drain has ended"
	case !state.Ready:
		headline = "the drain has ended, but the node still takes no traffic: it " + state.Reason
	}
	if wait := time.Until(state.ReturnsAt); wait > 0 {
		result.Note = fmt.Sprintf("the node waits after a failure; addresses move back to it in %s, at %s, or when no other node can take them",
			max(wait.Round(time.Second), time.Second), state.ReturnsAt.Local().Format(time.TimeOnly))
	}
	return e.printResult(result, func(w io.Writer) {
		fmt.Fprintln(w, escapeUnprintable(headline))
		if result.Note != "" {
			fmt.Fprintln(w, escapeUnprintable(result.Note))
		}
	})
}
