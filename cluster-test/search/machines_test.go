package search

import (
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// node is a machine with what the history has done to it.
type node struct {
	*nodetest.Node
	locality string

	stops     int
	stopped   bool
	stoppedAt time.Time
	startedAt time.Time // zero for its first start with the cluster
	failedAt  time.Time // when it last stopped, or lost the ability to vote
	replaced  bool      // it stays stopped, unless it returns late
	removed   bool      // it never returns
	drained   bool
	starting  bool // it has not opened its ports as a member yet
	unaware   bool // it has a fault that it finds only when it gets clients
	powerOn   func()
	failures  int // the faults and stops that it has met

	pathOutage pathOutage

	isBehind   bool // the servers or keys have changed, and it need not know that yet
	mayBeStale bool // it is behind, and need not be catching up

	untried    []*backend // it may have found them dead, and have sent them no request since
	hasDropped bool       // the servers have dropped its last request
}

func (n *node) isUp() bool { return !n.stopped && n.IsRunning() }

// stopBy stops the node with one of stopMethods. A node whose startup may hang on its disk needs SIGKILL.
func (n *node) stopBy(method string, mayHang bool) {
	switch {
	case method == "power-off":
		n.powerOn = n.PowerOff()
	case method == "kill" || mayHang:
		n.Kill()
	case method == "quit":
		n.Quit()
	default:
		n.Stop()
	}
}

func (n *node) powerOnAndLaunch() {
	if n.powerOn != nil {
		n.powerOn()
		n.powerOn = nil
	}
	n.stopped = false
	n.Launch()
}

func (r *run) running() []*node { return filter(r.nodes, (*node).isUp) }

// stopMethods lists SIGQUIT, SIGTERM, SIGKILL and the loss of power, with which the disk loses what was not synced.
var stopMethods = choices{"quit", "quit", "term", "kill", "power-off", "power-off"}

const (
	// maxNodes limits the nodes that run at once.
	maxNodes = 9
	// usualStartupTime is how long a step waits for a starting node, to send it requests as soon as it accepts them.
	usualStartupTime = time.Second
)

func machineOperations() map[string]operation {
	stops := []choices{stopMethods, someNodes}
	return map[string]operation{
		"stop":         {weight: 9, parameters: stops, prepare: onNodes((*run).stop)},
		"restart":      {weight: 6, parameters: stops, prepare: onNodes((*run).restart)},
		"restart-each": {weight: 2, parameters: []choices{stopMethods}, prepare: (*run).prepareRollingRestart},
		"replace":      {weight: 4, parameters: []choices{stopMethods, oneNode}, prepare: (*run).prepareReplacement},
		"start":        {weight: 1, followUpWeight: 2, prepare: (*run).prepareStart},
		"return":       {followUpWeight: 3, prepare: onFirst((*run).replacedNodes, func(r *run, n *node) { r.start(n) })},
		"grow":         {weight: 2, prepare: (*run).prepareGrowth},
	}
}

// onNodes returns the prepare function of an operation whose parameters are one of stopMethods and one of someNodes.
func onNodes(action func(r *run, method string, nodes ...*node)) func(*run, []string) *plan {
	return func(r *run, args []string) *plan {
		nodes := r.resolve(args[1])
		if len(nodes) == 0 {
			return nil
		}
		return planOf(func() { action(r, args[0], nodes...) }, nodes...)
	}
}

func (r *run) stop(method string, nodes ...*node) {
	isClean := method == "quit" || method == "term"
	stopsAlone := isClean && len(nodes) == 1 && r.promises.isIntact()
	handsOverVote := isClean && len(nodes) == 1 && r.promises.isSettledPair()
	for _, n := range nodes {
		r.promises.nodeStops(n)
		n.stops++
		n.stopped = true
		n.stoppedAt = time.Now()
		n.drained = false
	}
	hasClients := slices.ContainsFunc(nodes, r.mayHoldAddress)
	isPlanned := len(r.addresses) > 0 && (stopsAlone || !hasClients)
	if isPlanned {
		r.promises.nodesChangedAsPlanned(nodes...)
	} else {
		r.promises.nodesChanged(nodes...)
	}
	if method == "term" && hasClients {
		r.promises.allowFailures(handoverTime + r.promises.hookLimit())
	}
	r.timeFailover(method != "quit" && method != "term")
	if method != "quit" {
		r.cutDownloads(nodes...)
	}
	r.connectionsMeetStop(method, nodes)
	changes := r.promises.changes
	stuck := filter(nodes, func(n *node) bool { return n.starting && !r.has(n, store) })
	r.observeWhile(func() {
		inParallel(nodes, func(_ int, n *node) { n.stopBy(method, slices.Contains(stuck, n)) })
	})
	if isClean && !(isPlanned && r.promises.hasHealed()) { // it may have served until now
		r.promises.allowFailover()
	}
	if handsOverVote && r.promises.changes == changes {
		r.promises.settled = r.running()
		r.promises.failed = nil
	}
}

func (r *run) start(nodes ...*node) {
	for _, n := range nodes {
		r.promises.nodeStarts(n)
		n.replaced = false
		n.starting = true
		n.startedAt = time.Now()
		n.untried = nil
		n.powerOnAndLaunch()
		r.logf("  %s starts", n)
	}
	if len(nodes) == 1 {
		r.checkFirstRequests(nodes[0])
	}
}

// checkFirstRequests checks that a node has the changes and the sessions at the moment at which it opens its ports.
func (r *run) checkFirstRequests(n *node) {
	if !r.isEnforced("a node opens its ports with all changes", r.promises.mayStartStale()) {
		return
	}
	isOpen := false
	r.observeWhile(func() {
		for start := time.Now(); !isOpen && time.Since(start) < usualStartupTime; {
			time.Sleep(2*time.Millisecond + time.Since(start)/10) // simulated
			isOpen = !strings.Contains(getLocally(n, "/flag"), "refused")
		}
	})
	if isOpen {
		r.checkChangesOn(n, promised)
		r.visitWithAllUsers(n)
	}
}

func (r *run) restart(method string, nodes ...*node) {
	r.stop(method, nodes...)
	r.start(nodes...)
}

// prepareRollingRestart restarts each node as soon as the previous one serves again.
func (r *run) prepareRollingRestart(args []string) *plan {
	if len(r.running()) < 2 {
		return nil
	}
	return planOf(func() {
		for _, n := range r.running() {
			r.restart(args[0], n)
			for start := time.Now(); n.starting && time.Since(start) < detectionTime; {
				r.observeFor(observeInterval)
			}
		}
	})
}

// stoppedNodes includes those that a fault has kept from starting, which systemd would start again.
func (r *run) stoppedNodes() []*node {
	return filter(r.nodes, func(n *node) bool { return (n.stopped || n.starting) && !n.IsRunning() && !n.replaced })
}

func (r *run) prepareStart([]string) *plan {
	nodes := r.stoppedNodes()
	if len(nodes) == 0 {
		return nil
	}
	return planOf(func() { r.start(nodes...) })
}

func (r *run) replacedNodes() []*node {
	return filter(r.nodes, func(n *node) bool { return n.replaced && !n.removed })
}

func (r *run) prepareGrowth([]string) *plan {
	if len(r.running()) >= maxNodes {
		return nil
	}
	return planOf(func() { r.addNode(r.localityOf(len(r.nodes))) })
}

func (r *run) addNode(locality string) {
	machine := r.AddNode()
	for _, member := range filter(r.nodes, func(n *node) bool { return !n.replaced }) {
		machine.Join = append(machine.Join, member.Node)
	}
	isIntactPair := numMachines(r.settings) == 2 && r.promises.isIntact()
	n := r.configure(machine, locality)
	if isIntactPair { // else two new nodes could start a second cluster
		n.ClusterLines += "expect 2;"
		n.WriteConf()
	}
	r.extendFaults()
	r.misleadNodes()
	r.promises.nodeAdded(n)
	r.start(n)
}

// simultaneousJoinTime covers the time within which two nodes count as having been started together.
const simultaneousJoinTime = 7 * time.Second

// prepareReplacement acts like an autoscaling group, which never runs "weir cluster remove". It adds a node before it shuts one down,
// or after one has crashed. It does not destroy a quorum, which only an operator could recover.
func (r *run) prepareReplacement(args []string) *plan {
	method := args[0]
	isPlanned := method == "quit" || method == "term"
	nodes := r.resolve(args[1])
	if len(nodes) == 0 || r.settings.number("nodes") == 1 { // a node that joins the only one enlarges the cluster
		return nil
	}
	old := nodes[0]
	isSafe := func() bool { return r.promises.keepsQuorumWithout(old) || (isPlanned && r.promises.isIntact()) }
	if !isSafe() && !r.promises.mustReplicate() {
		return nil
	}
	return &plan{nodes: nodes[:1], run: func() bool {
		r.observeFor(time.Until(old.startedAt.Add(simultaneousJoinTime)))
		if !r.promises.keepsQuorumWithout(old) {
			r.observeFor(time.Until(r.promises.changedAt.Add(voterSettleTime + time.Second)))
			r.promises.update()
		}
		if !isSafe() {
			r.logf("  skipped: the quorum could be lost for good")
			return false
		}
		if isPlanned {
			r.addNode(old.locality)
			r.observeFor(15 * time.Second)
		}
		old.replaced = true
		r.stop(method, old)
		if !isPlanned {
			r.addNode(old.locality)
		}
		return true
	}}
}
