package search

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// node is a machine with what the history has done to it.
type node struct {
	*nodetest.Node
	locality string

	stopped  bool
	replaced bool // it stays stopped, unless it returns late
	removed  bool // it never returns
	drained  bool
	starting bool // it has not opened its ports as a member yet
	unaware  bool // it has started with a fault that it finds only when it gets clients
	replug   func()
}

func (n *node) isUp() bool { return !n.stopped && n.IsRunning() }

func (r *run) running() []*node { return filter(r.nodes, (*node).isUp) }

// stopMethods lists SIGQUIT, SIGTERM, SIGKILL and the loss of the machine.
var stopMethods = choices{"quit", "term", "kill", "power-off"}

// maxNodes limits the nodes that run at once.
const maxNodes = 9

func machineOperations() map[string]operation {
	return map[string]operation{
		"stop":           {weight: 6, parameters: []choices{stopMethods, someNodes}, run: (*run).stopNodes},
		"restart":        {weight: 3, parameters: []choices{stopMethods, someNodes}, run: (*run).restartNodes},
		"replace":        {weight: 5, parameters: []choices{stopMethods, oneNode}, run: (*run).replaceNode},
		"start":          withoutParameters(3, (*run).startStoppedNodes),
		"return":         withoutParameters(1, (*run).startReplacedNode),
		"grow":           withoutParameters(1, (*run).grow),
		"add-backend":    withoutParameters(1, (*run).deployBackend),
		"retire-backend": withoutParameters(1, (*run).retireBackend),
		"kill-backend":   withoutParameters(1, (*run).killBackend),
		"login":          withoutParameters(1, (*run).logIn),
	}
}

func (r *run) stopNodes(args []string) { r.stop(args[0], r.resolve(args[1])...) }

func (r *run) stop(method string, nodes ...*node) {
	for _, n := range nodes {
		n.stopped = true
		n.drained = false
		if method == "power-off" {
			n.replug = n.Unplug()
		}
	}
	r.promises.nodesChanged(nodes...)
	stuck := filter(nodes, func(n *node) bool { return n.starting && !r.has(n, store) })
	r.observeWhile(func() {
		inParallel(nodes, func(_ int, n *node) {
			switch {
			case slices.Contains(stuck, n):
				n.Kill()
			case method == "quit":
				n.Quit()
			case method == "term":
				n.Stop()
			default:
				n.Kill()
			}
		})
	})
	if method == "quit" || method == "term" { // it may have served until now
		r.promises.allowFailover()
	}
}

func (r *run) start(nodes ...*node) {
	for _, n := range nodes {
		r.promises.nodeStarts(n)
		if n.replug != nil {
			n.replug()
			n.replug = nil
		}
		n.stopped = false
		n.replaced = false
		n.starting = true
		n.Launch()
		r.logf("  %s starts", n)
	}
}

func (r *run) restartNodes(args []string) {
	nodes := r.resolve(args[1])
	r.stop(args[0], nodes...)
	r.start(nodes...)
}

// startStoppedNodes includes those that a fault has kept from starting, as systemd would.
func (r *run) startStoppedNodes() {
	r.start(filter(r.nodes, func(n *node) bool { return (n.stopped || n.starting) && !n.IsRunning() && !n.replaced })...)
}

func (r *run) startReplacedNode() {
	if i := slices.IndexFunc(r.nodes, func(n *node) bool { return n.replaced && !n.removed }); i >= 0 {
		r.start(r.nodes[i])
	}
}

func (r *run) grow() {
	if len(r.running()) < maxNodes {
		r.addNode(r.localityOf(len(r.nodes)))
	}
}

func (r *run) addNode(locality string) {
	machine := r.AddNode()
	for _, member := range filter(r.nodes, func(n *node) bool { return !n.replaced }) {
		machine.Join = append(machine.Join, member.Node)
	}
	isIntactPair := r.settings.number("nodes") == 2 && r.promises.isIntact()
	n := r.configure(machine, locality)
	if isIntactPair { // else two new nodes could start a second cluster
		n.ClusterLines += "expect 2;"
		n.WriteConf()
	}
	r.extendFaults()
	r.start(n)
}

// replaceNode acts like an autoscaling group, which never runs "weir cluster remove". It adds a node before it shuts one down, or
// after one has crashed. It does not destroy a quorum, which only an operator could recover.
func (r *run) replaceNode(args []string) {
	method := args[0]
	isPlanned := method == "quit" || method == "term"
	nodes := r.resolve(args[1])
	if len(nodes) == 0 || r.settings.number("nodes") == 1 { // a node that joins the only one enlarges the cluster
		return
	}
	old := nodes[0]
	if !r.promises.keepsQuorumWithout(old) {
		r.observeFor(time.Until(r.promises.changedAt.Add(voterSettleTime + time.Second)))
		r.promises.update()
	}
	canHandOver := isPlanned && r.promises.isIntact()
	if !canHandOver && !r.promises.keepsQuorumWithout(old) {
		r.logf("  skipped: the quorum could be lost for good")
		return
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
}

func (r *run) deployBackend() {
	if r.settings.get("discovery") != "static" {
		r.addBackend()
		r.extendFaults()
		r.promises.poolChanged(nil)
	}
}

// retireBackend removes a backend from the DNS. The first one always stays.
func (r *run) retireBackend() {
	if r.settings.get("discovery") != "static" && len(r.listed) > 1 {
		r.promises.poolChanged(r.listed[1])
		r.listInDNS(without(r.listed, r.listed[1:2]))
	}
}

func (r *run) killBackend() {
	if alive := without(r.listed, r.killed); len(alive) > 1 {
		b := alive[len(alive)-1]
		r.promises.poolChanged(b)
		r.killed = append(r.killed, b)
		b.Kill()
	}
}
