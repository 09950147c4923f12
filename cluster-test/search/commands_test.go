package search

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/monitor"
)

// Exit codes of weir's commands.
const (
	exitKilled   = -1
	exitNoQuorum = 4
)

// commandTimeout is how long an operator waits for a command.
const commandTimeout = 5 * time.Minute

// change is a write to the replicated state, with what its command has reported.
type change struct {
	name      string
	existsOn  func(n *node) bool
	exitCode  int
	mayBeLost bool // "weir cluster recover" has announced that
}

func commandOperations() map[string]operation {
	return map[string]operation{
		"set-key":     onOneNode(4, (*run).setKey),
		"add-server":  onOneNode(1, (*run).addServer),
		"apply":       onOneNode(1, (*run).applyConfig),
		"reload":      onOneNode(1, func(r *run, n *node) { r.command(n, "-s", "reload") }),
		"transfer":    onOneNode(1, (*run).transferLeadership),
		"remove":      onOneNode(1, (*run).removeReplacedNode),
		"rotate-keys": onOneNode(1, (*run).rotateKeys),
		"recover":     withoutParameters(4, (*run).recoverQuorum),
		"drain":       {weight: 4, parameters: []choices{someNodes}, run: (*run).drain},
		"undrain":     withoutParameters(1, (*run).undrain),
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
	if strings.Contains(output, "invalid option") {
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

// write runs a command that makes a change, and records it for checkChanges.
func (r *run) write(n *node, existsOn func(*node) bool, args ...string) (exitCode int) {
	c := &change{name: step(args).String(), existsOn: existsOn}
	c.mayBeLost = r.recovered && r.clusterStatus(n).Epoch == 0
	c.exitCode = r.command(n, args...)
	r.changes = append(r.changes, c)
	return c.exitCode
}

// setKey must succeed where a quorum is promised. It tries further keys for as long as an election may take.
func (r *run) setKey(n *node) {
	for start := time.Now(); ; r.observeFor(time.Second) {
		key := fmt.Sprint("key", len(r.changes))
		exists := func(n *node) bool { return getLocally(n, "/flag?key="+key) == "set" }
		if r.write(n, exists, "keyval", "set", "flags", key, "set") == 0 || !r.promises.hasQuorum(n) {
			return
		}
		if time.Since(start) > voterSettleTime {
			r.violate(clientsServed, "%s rejects changes, although the cluster should tolerate its failures", n)
		}
	}
}

func (r *run) addServer(n *node) {
	addr := fmt.Sprint("127.0.0.1:", 1000+len(r.changes))
	r.write(n, outputContains(addr, "upstream", "list", "unused"), "upstream", "add", "unused", addr)
}

func outputContains(text string, args ...string) func(*node) bool {
	return func(n *node) bool {
		_, output := n.RunWithin(commandTimeout, args...)
		return strings.Contains(output, text)
	}
}

func (r *run) applyConfig(n *node) {
	if r.settings.get("config") != "shared" {
		return
	}
	version := fmt.Sprintf("version%03d", len(r.changes))
	r.write(n, outputContains(version, "config", "history"),
		"config", "apply", r.writeSharedConfig(version), "--now", "--skip-impaired", "--reason", version)
}

// retryInterruptedLoads acts like an operator who finds that a node was killed while it loaded the shared configuration.
func (r *run) retryInterruptedLoads() {
	r.observeFor(time.Second)
	for _, n := range r.running() {
		if strings.Contains(n.Log(), "killed while loading") {
			r.command(n, "-s", "reload")
		}
	}
}

func (r *run) transferLeadership(n *node) {
	before := r.clusterStatus(n).Leader
	isIntact := r.promises.isIntact()
	if r.command(n, "cluster", "transfer") != 0 || !isIntact || before == nil {
		return
	}
	if after := r.clusterStatus(n).Leader; after != nil && after.ID == before.ID {
		r.violate(truthfulCommands, "%s still leads after a transfer", before.Name)
	}
}

func (r *run) removeReplacedNode(via *node) {
	if i := slices.IndexFunc(r.nodes, func(n *node) bool { return n.replaced && !n.removed }); i >= 0 {
		r.nodes[i].removed = true
		r.command(via, "cluster", "remove", r.nodes[i].Name)
	}
}

func (r *run) rotateKeys(n *node) {
	r.promises.keysChanged()
	r.command(n, "cluster", "keys", "rotate", "sticky")
	r.command(n, "cluster", "keys", "rotate", "gossip")
}

// recoverQuorum acts like an operator who finds a node without a quorum, and believes that the others are lost. The manual forbids
// doing that on a second node.
func (r *run) recoverQuorum() {
	for _, n := range r.running() {
		status := r.clusterStatus(n)
		if r.recovered || status.ID == "" || status.Leader != nil {
			continue
		}
		missed := filter(r.changes, func(c *change) bool { return !c.existsOn(n) })
		r.promises.nodesChanged(r.nodes...)
		if r.command(n, "cluster", "recover", "--cluster-id", status.ID) == 0 {
			r.recovered = true
			r.previous = []*node{n}
			for _, c := range missed {
				c.mayBeLost = true
			}
			r.setKey(n)
		}
		return
	}
}

// drain runs on all its nodes at once, as Ansible does.
func (r *run) drain(args []string) {
	nodes := filter(r.resolve(args[0]), func(n *node) bool { return !n.drained && !n.starting })
	for _, n := range nodes {
		n.drained = true
	}
	mustSucceed := r.promises.hasHealed() && r.promises.isIntact() && slices.ContainsFunc(r.nodes, r.promises.couldServe)
	r.promises.nodesChanged()
	exitCodes := make([]int, len(nodes))
	stillHeld := make([][]string, len(nodes))
	r.observeWhile(func() {
		inParallel(nodes, func(i int, n *node) {
			exitCodes[i] = r.runAndLog(n, "node", "drain")
			stillHeld[i] = filter(r.addresses, func(address string) bool { return slices.Contains(r.nodesAt(address), n) })
		})
	})
	for i, n := range nodes {
		n.drained = exitCodes[i] == 0
		switch {
		case exitCodes[i] == exitKilled:
			r.violate(truthfulCommands, "the drain of %s does not end", n)
		case !n.drained && mustSucceed:
			r.violate(truthfulCommands, "the drain of %s fails, although another node could take its traffic", n)
		case n.drained && len(stillHeld[i]) > 0:
			r.violate(truthfulCommands, "%s is reported as drained, but still has %v", n, stillHeld[i])
		}
	}
	isLeft := slices.ContainsFunc(r.running(), func(n *node) bool { return !n.drained })
	mayAcquire := func(n *node) bool { return r.entry != "cloud" || r.promises.hasQuorum(n) }
	if slices.ContainsFunc(nodes, mayAcquire) && len(r.addresses) > 0 && !isLeft {
		r.violate(truthfulCommands, "all nodes are reported as drained")
	}
	r.promises.nodesChanged()
}

func (r *run) undrain() {
	for _, n := range filter(r.running(), func(n *node) bool { return n.drained }) {
		r.promises.nodesChanged()
		n.drained = r.command(n, "node", "up") != 0
	}
}
