package raftwriter

import (
	"context"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// UnconfirmedNodes polls each node for up to confirmTimeout, every confirmPollInterval.
const (
	confirmTimeout      = 2 * time.Second
	confirmPollInterval = 20 * time.Millisecond
)

// UnconfirmedNodes returns the nodes, including this one, that may serve clients without the change at a Raft log index. Unlike
// Env.OutOfSyncNodes, it also finds a node that has only just failed, because it waits briefly for those that seem healthy.
func (w *Writer) UnconfirmedNodes(ctx context.Context, index uint64) []admin.MissingNode {
	return w.awaitNodes(ctx, confirmTimeout, func(ctx context.Context, n admin.Node) string {
		hasApplied := n.Applied >= index
		switch reason := n.OutOfSyncReason(); {
		case hasApplied && !n.Alive:
			return ""
		case reason != "":
			return reason
		case hasApplied, w.awaitProgress(ctx, n, func(p progress) bool { return p.Applied >= index }):
			return ""
		}
		return "has not confirmed the change"
	})
}

// NodesWithoutConfig is like UnconfirmedNodes for a change that replaces the shared configuration. It waits up to timeout for the
// nodes that follow the log to activate it.
func (w *Writer) NodesWithoutConfig(ctx context.Context, index uint64, timeout time.Duration) []admin.MissingNode {
	return w.awaitNodes(ctx, timeout, func(ctx context.Context, n admin.Node) string {
		switch {
		case !n.Capabilities.Has(capability.Member | capability.FollowsLog):
			return n.OutOfSyncReason()
		case w.awaitProgress(ctx, n, func(p progress) bool { return p.Applied >= index && !p.ConfigPending }):
			return ""
		}
		return "has not confirmed that it runs the configuration"
	})
}

// awaitNodes calls await concurrently for each node that has not shut down, and returns those for which it gives a reason.
func (w *Writer) awaitNodes(ctx context.Context, timeout time.Duration, await func(context.Context, admin.Node) string) (list []admin.MissingNode) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	nodes := slices.DeleteFunc(w.env.ServingNodes(), func(n admin.Node) bool { return n.Stopped })
	for i, reason := range transport.QueryAll(nodes, func(n admin.Node) (string, error) { return await(ctx, n), nil }) {
		if reason.Value != "" {
			list = append(list, admin.MissingNode{Node: nodes[i].DisplayName(), Reason: reason.Value})
		}
	}
	return list
}

// progress is the part of the response to RPCNodeInfo that says how far a node has followed the cluster.
type progress struct {
	Applied       uint64 `json:"applied_index" wire:"applied"`
	ConfigPending bool   `json:"config_pending"`
}

// awaitProgress polls a node until isDone holds, and reports whether it did before ctx ended. A node that misses a response may only be
// busy, so it is polled for as long as it is believed to follow the log.
func (w *Writer) awaitProgress(ctx context.Context, n admin.Node, isDone func(progress) bool) bool {
	for {
		var p progress
		var err error
		if n.Self {
			p = progress{Applied: w.AppliedIndex(), ConfigPending: !w.cluster.RunsCommittedConfig()}
		} else {
			err = w.env.CallNode(ctx, n, admin.RPCNodeInfo, nil, &p)
		}
		switch {
		case err == nil && isDone(p):
			return true
		case err != nil && (admin.CodeOf(err) != admin.NodeUnreachable || !w.cluster.Capabilities(n.ID).Has(capability.FollowsLog)):
			return false
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(confirmPollInterval):
		}
	}
}
