package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
)

// A change commits with a quorum, so some nodes may serve clients without it. Commands name those nodes instead of waiting for them.

// RPCNodeInfo returns a node's version and Raft position. Package members serves it.
const RPCNodeInfo = "facts"

// OutOfSyncReason returns why n may serve clients without the cluster's latest changes, as a phrase that follows its name, or "".
// A node that has shut down serves none, and catches up before it does again. A witness never serves any.
func (n *Node) OutOfSyncReason() string {
	switch {
	case n.Stopped, n.Witness:
		return ""
	case !n.Alive:
		return "is unreachable"
	}
	return n.Capabilities.Lacks(capability.Current)
}

// OutOfSyncNodes returns the other nodes that are known not to apply changes. It contacts none of them.
func (env *Env) OutOfSyncNodes() (list []MissingNode) {
	for _, n := range env.Nodes() {
		if reason := n.OutOfSyncReason(); reason != "" && !n.Self {
			list = append(list, MissingNode{Node: n.DisplayName(), Reason: reason})
		}
	}
	return list
}

// UnconfirmedNodes polls each node for up to confirmTimeout, every confirmPollInterval.
const (
	confirmTimeout      = 2 * time.Second
	confirmPollInterval = 20 * time.Millisecond
)

// UnconfirmedNodes returns the nodes, including this one, that may serve clients without the change at a Raft log index. Unlike
// OutOfSyncNodes, it also finds a node that has only just failed, because it waits briefly for those that seem healthy.
func (env *Env) UnconfirmedNodes(ctx context.Context, index uint64) []MissingNode {
	return env.awaitNodes(ctx, confirmTimeout, func(ctx context.Context, n Node) string {
		hasApplied := n.Applied >= index
		switch reason := n.OutOfSyncReason(); {
		case hasApplied && !n.Alive:
			return ""
		case reason != "":
			return reason
		case hasApplied, env.awaitProgress(ctx, n, func(p progress) bool { return p.Applied >= index }):
			return ""
		}
		return "has not confirmed the change"
	})
}

// NodesWithoutConfig is like UnconfirmedNodes for a change that replaces the shared configuration. It waits up to timeout for the
// nodes that follow the log to activate it.
func (env *Env) NodesWithoutConfig(ctx context.Context, index uint64, timeout time.Duration) []MissingNode {
	return env.awaitNodes(ctx, timeout, func(ctx context.Context, n Node) string {
		switch {
		case !n.Capabilities.Has(capability.Member | capability.FollowsLog):
			return n.OutOfSyncReason()
		case env.awaitProgress(ctx, n, func(p progress) bool { return p.Applied >= index && !p.ConfigPending }):
			return ""
		}
		return "has not confirmed that it runs the configuration"
	})
}

// awaitNodes calls await concurrently for each node that has not shut down, and returns those for which it gives a reason.
func (env *Env) awaitNodes(ctx context.Context, timeout time.Duration, await func(context.Context, Node) string) (list []MissingNode) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	nodes := slices.DeleteFunc(env.ServingNodes(), func(n Node) bool { return n.Stopped })
	for i, reason := range cluster.QueryAll(nodes, func(n Node) (string, error) { return await(ctx, n), nil }) {
		if reason.Value != "" {
			list = append(list, MissingNode{Node: nodes[i].DisplayName(), Reason: reason.Value})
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
func (env *Env) awaitProgress(ctx context.Context, n Node, isDone func(progress) bool) bool {
	for {
		var p progress
		var err error
		if n.Self {
			p = progress{Applied: env.AppliedIndex(), ConfigPending: !env.Cluster.RunsCommittedConfig()}
		} else {
			err = env.CallNode(ctx, n, RPCNodeInfo, nil, &p)
		}
		switch {
		case err == nil && isDone(p):
			return true
		case err != nil && (CodeOf(err) != NodeUnreachable || !env.Cluster.Capabilities(n.ID).Has(capability.FollowsLog)):
			return false
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(confirmPollInterval):
		}
	}
}

// DescribeNodes joins nodes whose reasons are phrases, as in "n2 is unreachable, n3 does not follow the Raft log".
func DescribeNodes(list []MissingNode) string {
	var phrases []string
	for _, m := range list {
		phrases = append(phrases, m.Node+" "+m.Reason)
	}
	return strings.Join(phrases, ", ")
}

// NotInEffectNote returns the caveat for Result.Note about a change that some nodes lack.
func NotInEffectNote(list []MissingNode) string {
	return "the change is not yet in effect on all nodes: " + DescribeNodes(list)
}

// NotConfiguredError returns notFound, which says that the configuration lacks an object. A node that does not run the current
// version cannot know that, and returns an error that says so.
func (env *Env) NotConfiguredError(notFound error, kind, name string) error {
	if env.Cluster.IsWitness() {
		return Errorf(CommandFailed, "cannot look up %s %q, because node %s is a witness; use another node", kind, name, env.SelfName())
	}
	if !env.Cluster.LacksCurrentVersion() {
		return notFound
	}
	return &Error{Code: CommandFailed, Text: fmt.Sprintf(
		"cannot look up %s %q, because node %s does not run the current version of the shared configuration; use another node",
		kind, name, env.SelfName())}
}
