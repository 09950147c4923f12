package search

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/monitor"
)

// Exit codes of weir's commands.
const (
	exitKilled   = -1
	exitFailure  = 1
	exitUsage    = 2
	exitNoQuorum = 4
)

// commandTimeout is how long an operator waits for a command.
const commandTimeout = 10 * time.Minute

func commandOperations() map[string]operation {
	hasPeers := func(r *run) bool { return len(r.running()) > 1 && r.promises.mustReplicate() }
	hasReplaced := func(r *run) bool { return len(r.replacedNodes()) > 0 }
	hasCookies := func(s settings) bool { return s.is("sticky", "cookie") }
	return map[string]operation{
		"transfer":          command{weight: 2, delays: duringWrite, isPossible: hasPeers, run: (*run).transferLeadership}.operation(),
		"remove":            command{followUpWeight: 1, delays: duringWrite, isPossible: hasReplaced, run: (*run).removeReplacedNode}.operation(),
		"rotate-sticky-key": command{weight: 8, delays: duringSeconds, suits: hasCookies, run: (*run).rotateStickyKey}.operation(),
		"rotate-gossip-key": command{weight: 2, delays: duringSeconds, run: (*run).rotateGossipKey}.operation(),
		"recover":           {weight: 3, followUpWeight: 1, prepare: (*run).prepareRecovery},
		"drain":             {weight: 6, parameters: []choices{someNodes}, delays: duringSeconds, prepare: (*run).prepareDrain},
		"undrain":           {followUpWeight: 1, prepare: onFirst((*run).drainedNodes, func(r *run, _ *node) { r.undrain() })},
	}
}

// command runs a weir command while the clients continue.
func (r *run) command(n *node, args ...string) (exitCode int) {
	r.observeWhile(func() { exitCode = r.runAndLog(n, args...) })
	if exitCode == exitKilled {
		r.violate(truthfulCommands, "weir %s on %s does not end", step(args), n)
	}
	return exitCode
}

func (r *run) runAndLog(n *node, args ...string) int {
	exitCode, output := n.RunWithin(commandTimeout, args...)
	r.logf("  %s: weir %s: exit code %d: %s", n, step(args), exitCode, strings.TrimSpace(output))
	if exitCode == exitUsage || strings.Contains(output, "invalid option") {
		r.T.Errorf("weir %s is not a command", step(args))
	}
	return exitCode
}

// clusterStatus returns the zero value if the node does not respond.
func (r *run) clusterStatus(n *node) monitor.ClusterStatus {
	status, err := n.Client().Status(r.T.Context())
	if err != nil || status.Cluster == nil {
		return monitor.ClusterStatus{}
	}
	return *status.Cluster
}

func (r *run) transferLeadership(n *node, _ []string) bool {
	before := r.clusterStatus(n).Leader
	mayFail := r.promises.mayDisturbCommand()
	if r.command(n, "cluster", "transfer") != 0 {
		return false
	}
	after := r.clusterStatus(n).Leader
	isUnchanged := before != nil && after != nil && after.ID == before.ID
	if r.isEnforced("a transfer changes the leader", mayFail()) && isUnchanged {
		r.violate(truthfulCommands, "%s still leads after a transfer", before.Name)
	}
	return true
}

func (r *run) removeReplacedNode(via *node, _ []string) bool {
	n := r.replacedNodes()[0]
	n.removed = true
	return r.command(via, "cluster", "remove", n.Name) == 0
}

func (r *run) rotateStickyKey(n *node, _ []string) bool {
	r.promises.keysChanged()
	defer r.promises.keysChanged()
	return r.command(n, "cluster", "keys", "rotate", "sticky") == 0
}

func (r *run) rotateGossipKey(n *node, _ []string) bool {
	return r.command(n, "cluster", "keys", "rotate", "gossip") == 0
}

// prepareRecovery acts like an operator who finds a node without a quorum, and believes that the others are lost. The manual forbids
// doing that on a second node.
func (r *run) prepareRecovery([]string) *plan {
	if r.recovered || r.promises.mustReplicate() {
		return nil
	}
	for _, n := range r.running() {
		if status := r.clusterStatus(n); status.ID != "" && status.Leader == nil {
			return &plan{nodes: []*node{n}, run: func() bool { return r.recoverQuorum(n, status.ID) }}
		}
	}
	return nil
}

func (r *run) recoverQuorum(n *node, clusterID string) bool {
	missing := r.writesMissingOn(n)
	r.promises.nodesChanged(r.nodes...)
	if r.command(n, "cluster", "recover", "--cluster-id", clusterID) != 0 {
		return false
	}
	r.recovered = true
	r.promises.quorumRecovered()
	for _, w := range missing {
		w.mayBeLost = true
	}
	r.setKey(n)
	if others := without(r.running(), []*node{n}); len(others) > 0 {
		r.setKey(others[0])
	}
	return true
}

func (r *run) prepareDrain(args []string) *plan {
	nodes := filter(r.resolve(args[0]), func(n *node) bool { return !n.drained && !n.starting })
	if len(nodes) == 0 {
		return nil
	}
	return &plan{nodes: nodes, run: func() bool { return r.drain(nodes) }}
}

// drainResult is that of one node.
type drainResult struct {
	stops     int // before the command
	exitCode  int
	stillHeld []string
}

// drain runs on all its nodes at once, as Ansible does.
func (r *run) drain(nodes []*node) bool {
	results := make([]drainResult, len(nodes))
	for i, n := range nodes {
		n.drained = true
		results[i].stops = n.stops
	}
	hasSuccessor := slices.ContainsFunc(r.nodes, r.promises.couldServe)
	r.promises.nodesChanged()
	mayFail := r.promises.mayDisturbCommand()
	changes := r.promises.changes
	r.observeWhile(func() {
		inParallel(nodes, func(i int, n *node) {
			results[i].exitCode = r.runAndLog(n, "node", "drain")
			results[i].stillHeld = filter(r.addresses, func(address string) bool { return slices.Contains(r.Holders(address), n.Node) })
		})
	})
	mustSucceed := r.isEnforced("a drain succeeds", mayFail(), exception("no other node can serve").unless(hasSuccessor))
	for i, n := range nodes {
		result := results[i]
		n.drained = result.exitCode == 0 && n.stops == result.stops
		switch {
		case result.exitCode == exitKilled:
			r.violate(truthfulCommands, "the drain of %s does not end", n)
		case !n.drained && mustSucceed:
			r.violate(truthfulCommands, "the drain of %s fails, although another node could take its traffic", n)
		case n.drained && len(result.stillHeld) > 0:
			r.violate(truthfulCommands, "%s is reported as drained, but still has %v", n, result.stillHeld)
		case n.drained && getLocally(n, "/ready") == "ready":
			r.violate(truthfulCommands, "%s is reported as drained, but is still ready", n)
		}
	}
	mayAcquire := func(n *node) bool { return r.entry != "cloud" || r.promises.hasQuorum(n) }
	mustKeepOne := len(r.addresses) > 0 && slices.ContainsFunc(nodes, mayAcquire) && r.promises.changes == changes
	if mustKeepOne && len(r.drainedNodes()) == len(r.running()) {
		r.violate(truthfulCommands, "all nodes are reported as drained")
	}
	r.promises.nodesChanged()
	return slices.ContainsFunc(nodes, func(n *node) bool { return n.drained })
}

func (r *run) drainedNodes() []*node {
	return filter(r.running(), func(n *node) bool { return n.drained })
}

func (r *run) undrain() {
	for _, n := range r.drainedNodes() {
		r.promises.nodesChanged()
		n.drained = r.command(n, "node", "up") != 0
	}
}
