package search

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/node/monitor"
)

// Exit codes of weir's commands.
const (
	exitKilled         = -1
	exitFailure        = 1
	exitUsage          = 2
	exitNoQuorum       = 4
	exitOutcomeUnknown = 5
)

// commandTimeout is how long an operator waits for a command.
const commandTimeout = 10 * time.Minute

func commandOperations() map[string]operation {
	hasPeers := func(r *run) bool { return len(r.running()) > 1 && r.promises.mustReplicate() }
	hasReplaced := func(r *run) bool { return len(r.replacedNodes()) > 0 }
	hasCookies := func(s settings) bool { return s.is("sticky", "cookie") }
	return map[string]operation{
		"transfer":          command{weight: 2, delays: duringWrite, isPossible: hasPeers, run: (*run).transferLeadership}.operation(),
		"remove":            command{followUpWeight: 2, delays: duringWrite, isPossible: hasReplaced, run: (*run).removeReplacedNode}.operation(),
		"rotate-sticky-key": command{weight: 8, delays: duringSeconds, suits: hasCookies, run: (*run).rotateStickyKey}.operation(),
		"rotate-gossip-key": command{weight: 2, delays: duringSeconds, run: (*run).rotateGossipKey}.operation(),
		"inspect":           command{weight: 2, run: (*run).inspect}.operation(),
		"recover":           {weight: 3, followUpWeight: 1, prepare: (*run).prepareRecovery},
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

// inspect runs the commands with which an operator looks for a fault. They must end, whatever has failed.
func (r *run) inspect(n *node, _ []string) bool {
	commands := []string{"cluster members", "cluster status"}
	if len(r.addresses) > 0 {
		commands = append(commands, "cluster failover")
	}
	if hasSharedConfig(r.settings) {
		commands = append(commands, "config status", "config history")
	}
	mayFail := r.promises.mayDisturbCommand()
	for _, text := range commands {
		if exitCode := r.command(n, words(text)...); r.isEnforced("a report succeeds", mayFail()) && exitCode != 0 {
			r.violate(truthfulCommands, "weir %s fails on %s in a healthy cluster", text, n)
		}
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
	if majority := filter(r.running(), r.promises.hasQuorum); len(majority) > 0 && r.setKeys(majority[0], nil) {
		r.setKeys(majority[0], nil) // its log is then longer than the recovered one
	}
	missing := r.writesMissingOn(n)
	r.promises.nodesChanged(r.members()...)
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
