package rollout

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/capability"
)

// needsToTakePart is what a node needs to receive a version. It need not run the current one, which may be the fault that the
// rollout corrects.
const needsToTakePart = capability.Member | capability.CanStore | capability.FollowsLog

// observedNode is what one node knows about another.
type observedNode struct {
	id, name     string
	alive        bool
	capabilities capability.Set
	report       *nodeReport // nil if the node did not respond, or has not acted on the latest rollout state yet
}

func (n observedNode) hasReported() bool { return n.report != nil }

func (n observedNode) hasValidated() bool {
	return n.report != nil && n.report.Shared && n.report.Refusal == ""
}

func (n observedNode) runs(version int) bool {
	return n.report != nil && n.report.Shared && n.report.Active.Number == version
}

// hasTriedVersion returns a function that reports whether a node runs the version, or has failed to activate it.
func hasTriedVersion(version int) func(observedNode) bool {
	return func(n observedNode) bool { return n.runs(version) || (n.report != nil && n.report.Error != "") }
}

// isCutOffFromLog reports whether the node is silent because it does not receive the catalog.
func (n observedNode) isCutOffFromLog() bool {
	return n.report == nil && !n.capabilities.Has(capability.FollowsLog)
}

// reportedCapabilities corrects the node's capabilities with its report, which is more recent than gossip.
func (n observedNode) reportedCapabilities() capability.Set {
	has := n.capabilities
	if n.report != nil && n.report.Error != "" {
		has &^= capability.RunsCurrentVersion
	}
	if n.report != nil && !n.report.Ready {
		has &^= capability.ServesClients
	}
	return has
}

// impairment returns what the node lacks, as a phrase that follows its name, or "".
func (n observedNode) impairment() string {
	return n.reportedCapabilities().Lacks(needsToTakePart | capability.RunsCurrentVersion)
}

const unknownCause = "did not respond in time"

// explainAbsence returns why the node has not done its part in a rollout, as a phrase that follows its name. The phrase does
// not quote the configuration.
func (n observedNode) explainAbsence() string {
	switch {
	case !n.alive:
		return "is unreachable"
	case n.report == nil:
		return cmp.Or(n.capabilities.Lacks(needsToTakePart), unknownCause)
	case !n.report.Shared:
		return "uses its own configuration file"
	case n.report.Refusal != "" || n.report.Error != "":
		return "cannot load the version"
	}
	return cmp.Or(n.capabilities.Lacks(needsToTakePart), "has not activated the version yet")
}

// nodesNotRunning lists the nodes that are not known to run a version.
func nodesNotRunning(nodes []observedNode, version int) []NodeMessage {
	return explainAbsences(filterNodes(nodes, func(n observedNode) bool { return !n.runs(version) }))
}

// nodesNotValidating lists the nodes that have not accepted the version that is being validated.
func nodesNotValidating(nodes []observedNode) []NodeMessage {
	return explainAbsences(filterNodes(nodes, func(n observedNode) bool { return !n.hasValidated() }))
}

// keepKnownCauses gives the nodes that are now silent the cause that they had in an earlier list.
func keepKnownCauses(list, earlier []NodeMessage) []NodeMessage {
	for i, m := range list {
		j := slices.IndexFunc(earlier, func(e NodeMessage) bool { return e.Node == m.Node })
		if m.Text == unknownCause && j >= 0 {
			list[i] = earlier[j]
		}
	}
	return list
}

func explainAbsences(nodes []observedNode) (list []NodeMessage) {
	for _, n := range nodes {
		list = append(list, NodeMessage{Node: n.name, Text: n.explainAbsence()})
	}
	return list
}

// progress says how far the nodes are with the task of a phase. It leaves out those that are unreachable or have not joined,
// because they load the current version when they start.
type progress struct {
	done   int
	late   []observedNode // they may still complete the task
	cutOff []observedNode // they cannot, because they do not follow the Raft log
}

func progressOf(nodes []observedNode, isDone func(observedNode) bool) (p progress) {
	for _, n := range nodes {
		switch {
		case isDone(n):
			p.done++
		case !n.alive || !n.capabilities.Has(capability.Member):
		case n.isCutOffFromLog():
			p.cutOff = append(p.cutOff, n)
		default:
			p.late = append(p.late, n)
		}
	}
	return p
}

// quorumMustWait reports whether a phase that needs only a quorum still waits for late nodes.
func (p progress) quorumMustWait(elapsed time.Duration) bool {
	if p.done >= len(p.late) {
		return len(p.late) > 0 && elapsed <= silentNodeTimeout
	}
	return elapsed <= phaseTimeout
}

// withSharedConfig leaves out the nodes that are known to have no shared_config block.
func withSharedConfig(nodes []observedNode) []observedNode {
	return filterNodes(nodes, func(n observedNode) bool { return n.report == nil || n.report.Shared })
}

func filterNodes(nodes []observedNode, keep func(observedNode) bool) []observedNode {
	return slices.DeleteFunc(slices.Clone(nodes), func(n observedNode) bool { return !keep(n) })
}

// findNode returns the node with an ID. One that has left the cluster counts as unreachable.
func findNode(nodes []observedNode, id string) observedNode {
	if i := slices.IndexFunc(nodes, func(n observedNode) bool { return n.id == id }); i >= 0 {
		return nodes[i]
	}
	return observedNode{id: id, name: id}
}

func namesOf(nodes []observedNode) (names []string) {
	for _, n := range nodes {
		names = append(names, n.name)
	}
	return names
}

func describeNodes(names []string) string {
	if len(names) == 1 {
		return "node " + names[0]
	}
	return "nodes " + strings.Join(names, ", ")
}

func describeImpairments(nodes []observedNode) string {
	var list []string
	for _, n := range nodes {
		list = append(list, "node "+n.name+" "+n.impairment())
	}
	return strings.Join(list, ", and ")
}
