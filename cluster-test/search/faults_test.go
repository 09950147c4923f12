package search

import (
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

// ability is a set of things that a fault can keep a node from doing.
type ability uint

const (
	reachClients ability = 1 << iota
	reachBackends
	reachPeers
	accept
	store
	runHook
	resolveNames

	serve = reachClients | reachBackends | accept
	vote  = reachPeers | store
)

// dependency is something that a node needs.
type dependency struct {
	provides ability
	// calls returns what a fault affects on a node. others are the nodes without the fault.
	calls func(r *run, n *node, others []*node) []simhost.Fault
	err   error         // of a call that is refused
	delay time.Duration // of a slow call
}

const slowHookDelay = 12 * time.Second

func dependencies() map[string]dependency {
	link := func(provides ability, calls func(*run, *node, []*node) []simhost.Fault) dependency {
		return dependency{provides: provides, calls: calls, err: syscall.EHOSTUNREACH, delay: 100 * time.Millisecond}
	}
	fixed := func(calls simhost.Calls, protocol string, port uint16) func(*run, *node, []*node) []simhost.Fault {
		return func(*run, *node, []*node) []simhost.Fault {
			return []simhost.Fault{{Calls: calls, Protocol: protocol, Port: port}}
		}
	}
	return map[string]dependency{
		"network":   link(reachClients|reachBackends|reachPeers|runHook, allLinks),
		"clients":   link(reachClients, clientLinks),
		"backends":  link(reachBackends, backendLinks),
		"peers":     link(reachPeers, peerLinks),
		"one-peer":  link(reachPeers, firstPeerLink),
		"raft-port": link(reachPeers, fixed(simhost.Traffic, "tcp", nodetest.RaftPort)),
		"udp":       link(reachPeers, fixed(simhost.Traffic, "udp", nodetest.GossipPort)),
		"dns":       link(resolveNames, fixed(simhost.Traffic, "", 53)),
		"disk":      {provides: store, calls: diskCalls, err: syscall.ENOSPC, delay: 300 * time.Millisecond},
		"hook":      {provides: runHook, calls: fixed(simhost.RunHook, "", 0), err: errors.New("exit status 1"), delay: slowHookDelay},
		// weir keeps a reserve of descriptors for everything but new clients.
		"descriptors": {provides: accept, calls: fixed(simhost.Accept, "", 80), err: syscall.EMFILE},
	}
}

// allLinks includes the hook, which calls the provider over the network.
func allLinks(*run, *node, []*node) []simhost.Fault {
	return []simhost.Fault{{Calls: simhost.Traffic}, {Calls: simhost.RunHook}}
}

// clientLinks returns the interface with the virtual IPs and the gateway. The cluster and the backends are on another one.
func clientLinks(r *run, _ *node, _ []*node) []simhost.Fault {
	return []simhost.Fault{
		{Calls: simhost.Traffic, Peer: r.ClientMachine},
		{Calls: simhost.Traffic, Peer: r.Network.Gateway},
		{Calls: simhost.Traffic, Protocol: "arp"},
	}
}

func backendLinks(r *run, _ *node, _ []*node) (links []simhost.Fault) {
	for _, b := range r.backends {
		links = append(links, simhost.Fault{Calls: simhost.Traffic, Peer: b.Machine})
	}
	return links
}

// peerLinks leaves the nodes that share the fault connected, unless those are all.
func peerLinks(r *run, _ *node, others []*node) (links []simhost.Fault) {
	if len(others) == 0 {
		others = r.nodes
	}
	for _, other := range others {
		for _, protocol := range []string{"tcp", "udp"} {
			links = append(links, simhost.Fault{Calls: simhost.Traffic, Peer: other.Machine, Protocol: protocol})
		}
	}
	return links
}

func firstPeerLink(r *run, n *node, _ []*node) []simhost.Fault {
	return peerLinks(r, n, r.firstPeer(n))
}

// firstPeer returns the oldest node other than n, if there is one.
func (r *run) firstPeer(n *node) []*node {
	others := without(r.nodes, []*node{n})
	return others[:min(1, len(others))]
}

// isAtEndOfBrokenLink reports whether another node has a fault in its link to n alone.
func (r *run) isAtEndOfBrokenLink(n *node) bool {
	isLinked := func(other *node) bool { return slices.Contains(r.firstPeer(other), n) }
	return slices.ContainsFunc(r.faults, func(f *fault) bool { return f.name == "one-peer" && slices.ContainsFunc(f.nodes, isLinked) })
}

func diskCalls(_ *run, n *node, _ []*node) []simhost.Fault {
	return []simhost.Fault{{Calls: simhost.DiskWrite, Path: n.Disk.Dir}}
}

// faultModes lists how a dependency fails. "dead" drops packets and blocks other calls, and "refusing" returns an error. "no-input"
// and "no-output" drop packets in one direction. A "flapping" one is dead for flapDownTime, and then works for flapUpTime.
var faultModes = choices{"dead", "dead", "refusing", "refusing", "slow", "no-input", "no-output", "flapping"}

const (
	flapDownTime = 5 * time.Second
	flapUpTime   = 8 * time.Second
)

// fault is a dependency that fails on some nodes.
type fault struct {
	dependency
	name      string // of the dependency
	mode      string
	nodes     []*node
	repairs   []func() // empty while a flapping dependency works
	changedAt time.Time
}

func faultOperations() map[string]operation {
	names := append(slices.Sorted(maps.Keys(dependencies())), "peers", "peers", "backends", "hook")
	return map[string]operation{
		"break":  {weight: 18, parameters: []choices{names, faultModes, someNodes}, run: (*run).addFault},
		"repair": withoutParameters(5, (*run).repairOldestFault),
	}
}

func (r *run) addFault(args []string) {
	f := &fault{dependency: dependencies()[args[0]], name: args[0], mode: args[1], nodes: r.resolve(args[2])}
	r.faults = append(r.faults, f)
	r.inject(f)
	r.promises.faultAdded(f)
}

func (r *run) inject(f *fault) {
	f.changedAt = time.Now()
	for _, n := range f.nodes {
		for _, calls := range f.calls(r, n, without(r.nodes, f.nodes)) {
			f.repairs = append(f.repairs, n.Inject(f.applyMode(calls)))
		}
	}
}

func (f *fault) applyMode(calls simhost.Fault) simhost.Fault {
	switch {
	case f.mode == "refusing" || calls.Calls == simhost.Accept:
		calls.Err = f.err
	case f.mode == "slow":
		calls.Delay = f.delay
	default:
		calls.Hang = true
	}
	switch f.mode {
	case "no-input":
		calls.Calls &^= simhost.Send
	case "no-output":
		calls.Calls &^= simhost.Receive
	}
	return calls
}

func (f *fault) suspend() {
	for _, repair := range f.repairs {
		repair()
	}
	f.repairs = nil
	f.changedAt = time.Now()
}

// extendFaults applies the faults also to the links to a new machine.
func (r *run) extendFaults() {
	for _, f := range r.faults {
		if f.repairs != nil {
			earlier := *f
			f.repairs = nil
			r.inject(f)
			earlier.suspend()
		}
	}
}

// flap breaks or restores the flapping dependencies that are due.
func (r *run) flap() {
	for _, f := range r.faults {
		switch age := time.Since(f.changedAt); {
		case f.mode != "flapping":
		case f.repairs != nil && age >= flapDownTime:
			f.suspend()
			r.logf("  flap: up on %v", f.nodes)
		case f.repairs == nil && age >= flapUpTime:
			r.inject(f)
			r.promises.allowFailover()
			r.logf("  flap: down on %v", f.nodes)
		}
	}
}

func (r *run) repairOldestFault() {
	if len(r.faults) == 0 {
		return
	}
	f := r.faults[0]
	r.promises.faultEnds(f)
	f.suspend()
	r.faults = r.faults[1:]
	r.promises.allowFailover() // clients may now reach a node with another fault
}

// has reports whether no fault takes any of some abilities from a node.
func (r *run) has(n *node, abilities ability) bool {
	return !slices.ContainsFunc(r.faults, func(f *fault) bool { return f.provides&abilities != 0 && slices.Contains(f.nodes, n) })
}

// allHave is like has, for all nodes.
func (r *run) allHave(abilities ability) bool {
	return !slices.ContainsFunc(r.nodes, func(n *node) bool { return !r.has(n, abilities) })
}
