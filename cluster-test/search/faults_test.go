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
	reachSearch // see minor_test.go
	reachReports
	passCheck // see localcheck_test.go
	listen

	reachMinor = reachSearch | reachReports
	serve      = reachClients | reachBackends | accept
	vote       = reachPeers | store
)

// dependency is something that a node needs.
type dependency struct {
	provides ability
	// calls returns what a fault affects on a node. others are the nodes without the fault.
	calls func(r *run, n *node, others []*node) []simhost.Fault
	err   error               // of a call that is refused
	delay time.Duration       // of a slow call
	suits func(settings) bool // nil if all clusters have it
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
	only := func(name, value string, d dependency) dependency {
		d.suits = func(s settings) bool { return s.is(name, value) }
		return d
	}
	nameServer := link(resolveNames, fixed(simhost.Traffic, "", 53))
	nameServer.suits = hasDiscovery
	hook := dependency{provides: runHook, calls: hookCalls, err: errors.New("exit status 1"), delay: slowHookDelay}
	port := dependency{provides: listen, calls: fixed(simhost.Listen, "", 80), err: syscall.EADDRINUSE} // it matters at the next start
	return map[string]dependency{
		"network":         link(reachClients|reachBackends|reachMinor|reachPeers|runHook, allLinks),
		"clients":         link(reachClients, clientLinks),
		"inner-network":   only("networks", "2", link(reachBackends|reachMinor|reachPeers, innerLinks)),
		"backends":        link(reachBackends|reachMinor, backendLinks),
		"app-backends":    only("upstreams", "3", link(reachBackends, appLinks)),
		"search-backend":  only("upstreams", "3", link(reachSearch, minorLinks(reachSearch))),
		"reports-backend": only("upstreams", "3", link(reachReports, minorLinks(reachReports))),
		"peers":           link(reachPeers, peerLinks),
		"segment":         link(reachPeers, segmentLinks),
		"one-peer":        link(reachPeers, firstPeerLink),
		"raft-port":       link(reachPeers, fixed(simhost.Traffic, "tcp", nodetest.RaftPort)),
		"udp":             link(reachPeers, fixed(simhost.Traffic, "udp", nodetest.GossipPort)),
		"dns":             nameServer,
		"disk":            {provides: store, calls: diskCalls, err: syscall.ENOSPC, delay: 300 * time.Millisecond},
		"hook":            only("entry", "cloud", hook),
		"local-check":     localCheckDependency(),
		"port":            only("config", "shared", port),
		// weir keeps a reserve of descriptors for everything but new clients.
		"descriptors": {provides: accept, calls: fixed(simhost.Accept, "", 80), err: syscall.EMFILE},
	}
}

// allLinks includes the hook, which calls the provider over the network.
func allLinks(r *run, n *node, _ []*node) []simhost.Fault {
	return append(hookCalls(r, n, nil), simhost.Fault{Calls: simhost.Traffic})
}

func hookCalls(_ *run, n *node, _ []*node) []simhost.Fault {
	return []simhost.Fault{{Calls: simhost.RunHook, Path: n.CloudHook()}}
}

// clientLinks returns the way to the gateway. With two networks, that is the whole interface of the virtual IPs.
func clientLinks(r *run, _ *node, _ []*node) []simhost.Fault {
	links := []simhost.Fault{
		{Calls: simhost.Traffic, Peer: r.ClientMachine},
		{Calls: simhost.Traffic, Peer: r.Network.Gateway},
	}
	if r.settings.is("networks", "2") {
		links = append(links, simhost.Fault{Calls: simhost.Traffic, Protocol: "arp"})
	}
	return links
}

// innerLinks returns the second interface, which has the other nodes and the backends.
func innerLinks(r *run, n *node, _ []*node) []simhost.Fault {
	return append(backendLinks(r, n, nil), peerLinks(r, n, without(r.members(), []*node{n}))...)
}

func backendLinks(r *run, n *node, _ []*node) []simhost.Fault {
	return append(appLinks(r, n, nil), minorLinks(reachMinor)(r, n, nil)...)
}

func appLinks(r *run, _ *node, _ []*node) (links []simhost.Fault) {
	for _, b := range slices.Concat(r.pool.all, r.release.servers) {
		links = append(links, simhost.Fault{Calls: simhost.Traffic, Peer: b.Machine})
	}
	return links
}

// peerLinks leaves the nodes that share the fault connected, unless those are all.
func peerLinks(r *run, _ *node, others []*node) (links []simhost.Fault) {
	if len(without(others, r.witnesses)) == 0 {
		others = r.members()
	}
	for _, other := range others {
		for _, protocol := range []string{"tcp", "udp"} {
			links = append(links, simhost.Fault{Calls: simhost.Traffic, Peer: other.Machine, Protocol: protocol})
		}
	}
	return links
}

// segmentLinks is peerLinks with ARP. Both sides still reach the gateway, so both may hold a virtual IP.
func segmentLinks(r *run, n *node, others []*node) []simhost.Fault {
	links := peerLinks(r, n, others)
	for i := range links {
		links[i].Protocol = ""
	}
	return slices.Compact(links)
}

// isSegmentSplit reports whether some nodes may not get each other's frames.
func (r *run) isSegmentSplit() bool {
	return slices.ContainsFunc(r.faults, func(f *fault) bool { return f.name == "segment" })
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
// An "unplugged" one is dead, and the interface of the virtual IPs has no carrier. An "erring" name server responds with SERVFAIL.
var faultModes = words("dead dead dead refusing refusing slow no-input no-output flapping unplugged unplugged erring erring")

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
	endsAt    time.Time // zero unless it ends by itself
}

// maxFaults limits the faults at a time, because little is promised beside many.
const maxFaults = 4

// An outage is a short loss of the network. On all nodes, it is a switch that forwards nothing.
var (
	outageTimes = words("1s 2s 3s 4s 6s 8s 8s")
	outageNodes = append(words("all all all all"), someNodes...)
)

func faultOperations() map[string]operation {
	names := append(slices.Sorted(maps.Keys(dependencies())), "peers", "peers", "peers", "peers", "network", "backends", "disk", "hook")
	faults := func(r *run) []*fault { return r.faults }
	return map[string]operation{
		"break":  {weight: 24, followUpWeight: 1, parameters: []choices{names, faultModes, someNodes}, prepare: (*run).prepareFault},
		"outage": {weight: 4, parameters: []choices{outageTimes, {"dead", "unplugged"}, outageNodes}, prepare: (*run).prepareOutage},
		"repair": {weight: 2, followUpWeight: 2, prepare: onFirst(faults, (*run).repair)},
	}
}

func (r *run) prepareFault(args []string) *plan {
	f := &fault{dependency: dependencies()[args[0]], name: args[0], mode: args[1]}
	hasCable := f.name == "network" || (f.name == "clients" && r.settings.is("networks", "2"))
	switch {
	case f.suits != nil && !f.suits(r.settings):
	case f.mode == "unplugged" && !hasCable:
	case f.mode == "erring" && f.name != "dns":
	case f.provides == reachPeers && len(r.nodes) == 1:
	case len(r.faults) >= maxFaults:
	case r.mixesCheckWithOutage(f):
	default:
		f.nodes = r.resolve(args[2])
	}
	if len(f.nodes) == 0 {
		return nil
	}
	return planOf(func() { r.addFault(f) }, f.nodes...)
}

func (r *run) addFault(f *fault) {
	mustKeepSessions := r.promises.givesUpWithoutMovingSessions(f)
	r.faults = append(r.faults, f)
	r.inject(f)
	r.promises.faultAdded(f)
	r.timeFailover(f.provides&reachPeers != 0)
	if mustKeepSessions {
		r.stallRequests(f.nodes[0])
	}
	if f.provides&(reachClients|reachBackends) != 0 {
		r.cutDownloads(f.nodes...)
	}
	r.connectionsMeetFault(f)
}

func (r *run) prepareOutage(args []string) *plan {
	f := &fault{dependency: dependencies()["network"], name: "network", mode: args[1], nodes: r.resolve(args[2])}
	if len(f.nodes) == 0 || r.mixesCheckWithOutage(f) {
		return nil
	}
	return planOf(func() {
		f.endsAt = time.Now().Add(r.duration(args[0]))
		r.addFault(f)
		for _, repair := range f.repairs { // on time, also during a round of requests
			time.AfterFunc(time.Until(f.endsAt), repair)
		}
		r.observeFor(time.Until(f.endsAt))
		r.repair(f)
	}, f.nodes...)
}

func (r *run) inject(f *fault) {
	f.changedAt = time.Now()
	for _, n := range f.nodes {
		if f.mode == "erring" {
			f.repairs = append(f.repairs, n.DNS.FailAll())
			continue
		}
		for _, calls := range f.calls(r, n, without(r.members(), f.nodes)) {
			f.repairs = append(f.repairs, n.Inject(f.applyMode(calls)))
		}
		if f.mode == "unplugged" {
			f.repairs = append(f.repairs, n.DropCarrier())
		}
	}
}

func (f *fault) applyMode(calls simhost.Fault) simhost.Fault {
	switch {
	case f.mode == "refusing" || calls.Calls == simhost.Accept || calls.Calls == simhost.Listen:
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
			if r.entry == "dns" { // the node answers queries before it knows who has failed meanwhile
				r.promises.allowFailover()
			}
			r.logf("  flap: up on %v", f.nodes)
		case f.repairs == nil && age >= flapUpTime:
			r.inject(f)
			r.promises.allowFailover()
			r.promises.allowForSecondHolder()
			r.connectionsMeetFault(f)
			r.logf("  flap: down on %v", f.nodes)
		}
	}
	r.updatePaths()
}

func (r *run) repair(f *fault) {
	r.promises.faultEnds(f)
	f.suspend()
	r.faults = without(r.faults, []*fault{f})
	r.updatePaths()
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
