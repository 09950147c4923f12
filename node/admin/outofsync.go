package admin

import (
	"fmt"
	"strings"

	"github.com/weir-lb/weir/node/capability"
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
