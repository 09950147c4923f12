package admin

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
)

// A change commits with a quorum, so some nodes may serve clients without it. Commands name those nodes instead of waiting for them.

// RPCNodeInfo returns a node's version and Raft position. Package members serves it.
const RPCNodeInfo = "facts"

// OutOfSyncReason returns why n may serve clients without the cluster's latest changes, as a phrase that follows its name, or "".
// A node that has shut down serves none, and catches up before it does again.
func (n *Node) OutOfSyncReason() string {
	switch {
	case n.Stopped:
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
func (env *Env) UnconfirmedNodes(ctx context.Context, index uint64) (list []MissingNode) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	nodes := env.Nodes()
	reasons := cluster.QueryAll(nodes, func(n Node) (string, error) {
		hasApplied := n.Applied >= index
		switch reason := n.OutOfSyncReason(); {
		case n.Stopped, hasApplied && !n.Alive:
			return "", nil
		case reason != "":
			return reason, nil
		case hasApplied, !n.Self && env.awaitNodeApplied(ctx, n, index):
			return "", nil
		}
		return "has not confirmed the change", nil
	})
	for i, reason := range reasons {
		if reason.Value != "" {
			list = append(list, MissingNode{Node: nodes[i].DisplayName(), Reason: reason.Value})
		}
	}
	return list
}

// awaitNodeApplied reports whether another node applies the log up to index before ctx ends.
func (env *Env) awaitNodeApplied(ctx context.Context, n Node, index uint64) bool {
	for {
		var info struct {
			Applied uint64 `json:"applied_index" wire:"applied"`
		}
		if err := env.CallNode(ctx, n, RPCNodeInfo, nil, &info); err != nil {
			return false
		}
		if info.Applied >= index {
			return true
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

// NotConfiguredError returns notFound, which says that the configuration lacks an object. A node that does not run the current
// version cannot know that, and returns an error that says so.
func (env *Env) NotConfiguredError(notFound error, kind, name string) error {
	if env.Cluster.SelfCapabilities().Has(capability.RunsCurrentVersion) {
		return notFound
	}
	return &Error{Code: CommandFailed, Text: fmt.Sprintf(
		"cannot look up %s %q, because node %s does not run the current version of the shared configuration; use another node",
		kind, name, env.SelfName())}
}
