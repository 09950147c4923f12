package search

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
)

const (
	initialBackends = 3
	maxBackends     = 5
	srvName         = "_http._tcp.app.test"
)

// pool is the backends of the upstream "app". Only a roll ever stops the first one.
type pool struct {
	all       []*backend
	listed    []*backend // in the DNS
	misled    *node      // whose name server omits servers
	omits     string     // "one", or "most": all but the first
	changedAt time.Time  // when the DNS last changed
}

// backend is an application server with what the history has done to it.
type backend struct {
	*nodetest.Backend
	isKilled      bool
	wasBroken     bool
	failingSince  time.Time // zero unless it fails its health checks and all requests
	closedSince   time.Time // zero unless a command has reported that it is draining or down
	mayBeDown     bool      // by a command
	unstableUntil time.Time // the nodes may differ about it until then
}

func hasDiscovery(s settings) bool { return !s.is("discovery", "static") }

func drainsRemovedServers(s settings) bool {
	return hasDiscovery(s) && keepsSessions(s) && s.is("removed", "drain")
}

func backendOperations() map[string]operation {
	hasChecks := func(s settings) bool { return s.is("checks", "on") }
	return map[string]operation{
		"add-backend":    {weight: 2, suits: hasDiscovery, delays: duringWrite, prepare: (*run).prepareNewBackend},
		"retire-backend": {weight: 3, suits: hasDiscovery, delays: duringWrite, prepare: onFirst((*run).spareBackends, (*run).retireBackend)},
		"kill-backend":   {weight: 2, prepare: onFirst((*run).spareBackends, (*run).killBackend)},
		"fail-backend":   {weight: 3, suits: hasChecks, delays: duringWrite, prepare: onFirst((*run).spareBackends, (*run).failBackend)},
		"repair-backend": {followUpWeight: 1, prepare: onFirst((*run).brokenBackends, (*run).repairBackend)},
		"mislead": {
			weight:     4,
			suits:      hasDiscovery,
			parameters: []choices{{"one", "one", "most"}, oneNode},
			delays:     duringWrite,
			prepare:    (*run).prepareWrongDNS,
		},
		"correct-dns": {followUpWeight: 1, prepare: (*run).prepareCorrectDNS},
	}
}

func (r *run) backendNamed(name string) *backend {
	for _, b := range slices.Concat(r.pool.all, r.release.servers) {
		if b.Name == name {
			return b
		}
	}
	return nil
}

func (b *backend) isBroken() bool { return b.isKilled || !b.failingSince.IsZero() }

func (r *run) brokenBackends() []*backend { return filter(r.pool.all, (*backend).isBroken) }

// spareBackends returns the working ones that the site can do without.
func (r *run) spareBackends() []*backend {
	if r.deployment.mayHaveLeftServers {
		return nil
	}
	return filter(r.pool.listed[1:], func(b *backend) bool { return !b.isBroken() })
}

func (r *run) prepareNewBackend([]string) *plan {
	if len(r.pool.listed) >= maxBackends {
		return nil
	}
	return planOf(func() {
		r.addBackend()
		r.extendFaults()
		r.promises.poolChanged()
	})
}

// addBackend starts a backend, and lists it in the DNS.
func (r *run) addBackend() {
	b := &backend{Backend: r.AddBackend(fmt.Sprint("app", len(r.pool.all)+1))}
	r.pool.all = append(r.pool.all, b)
	r.listInDNS(append(r.pool.listed, b))
}

func (r *run) listInDNS(backends []*backend) {
	r.pool.listed = backends
	r.pool.changedAt = time.Now()
	targets, addrs := records(backends)
	r.SetSRV(srvName, targets...)
	r.ChangeDNS(func(view *dnstest.Server) { view.SetHost("app.test", 5, addrs...) })
	r.misleadNodes()
}

func records(backends []*backend) (targets []*nodetest.Backend, addrs []string) {
	for _, b := range backends {
		targets = append(targets, b.Backend)
		addrs = append(addrs, b.Machine.Addr.String())
	}
	return targets, addrs
}

// retireBackend removes a backend from the DNS.
func (r *run) retireBackend(b *backend) {
	r.listInDNS(without(r.pool.listed, []*backend{b}))
	r.promises.poolChanged()
}

func (r *run) killBackend(b *backend) {
	b.isKilled = true
	b.Kill()
	r.cutDownloads(r.nodes...)
	r.promises.poolChanged()
	for _, u := range r.users {
		if u.server == b {
			u.mayBeForgotten = serverFailed
			u.mayMove = serverFailed
		}
	}
}

func (r *run) failBackend(b *backend) {
	b.failingSince = time.Now()
	b.Failing.Store(true)
	b.Unhealthy.Store(true)
	r.promises.poolChanged()
}

func (r *run) repairBackend(b *backend) {
	if b.isKilled {
		b.Start()
	}
	b.isKilled = false
	b.wasBroken = true
	b.failingSince = time.Time{}
	b.Failing.Store(false)
	b.Unhealthy.Store(false)
	b.unstableUntil = time.Now().Add(serverReturnTime)
	r.promises.poolChanged()
}

// prepareWrongDNS lets the name server of one node omit servers, which the other nodes must outvote.
func (r *run) prepareWrongDNS(args []string) *plan {
	nodes := r.resolve(args[1])
	if len(nodes) == 0 || r.pool.misled != nil || len(r.spareBackends()) == 0 {
		return nil
	}
	return planOf(func() {
		r.pool.misled = nodes[0]
		r.pool.omits = args[0]
		r.misleadNodes()
		r.promises.update()
	}, nodes[0])
}

func (r *run) misleadNodes() {
	if n := r.pool.misled; n != nil {
		count := 1
		if r.pool.omits == "one" {
			count = max(1, len(r.pool.listed)-1)
		}
		targets, addrs := records(r.pool.listed[:count])
		n.SetSRV(srvName, targets...)
		n.DNS.SetHost("app.test", 5, addrs...)
	}
}

func (r *run) prepareCorrectDNS([]string) *plan {
	if r.pool.misled == nil {
		return nil
	}
	return planOf(r.correctDNS)
}

func (r *run) correctDNS() {
	r.pool.misled = nil
	r.listInDNS(r.pool.listed)
}

// checkChoiceOfServer judges the server that a new client has got.
func (r *run) checkChoiceOfServer(v *visit) {
	for _, b := range r.pool.all {
		isChosen := v.server() == b.Name
		if !b.closedSince.IsZero() && r.isEnforced("a closed server gets no new client", r.promises.mayUseClosedServer(v, b)) && isChosen {
			r.violate(changesKept, "%s is draining or down, but a new client gets it from %v", b.Name, v)
		}
		if !b.failingSince.IsZero() && r.isEnforced("an unhealthy server gets no client", r.promises.mayUseFailingServer(v, b)) && isChosen {
			r.violate(clientsServed, "%s fails its health checks, but a new client gets it from %v", b.Name, v)
		}
	}
}

// checkPools checks that discovery goes on while nodes or their name servers fail.
func (r *run) checkPools() {
	if !hasDiscovery(r.settings) || !r.isEnforced("the nodes follow the DNS", r.promises.mayHaveOldPool()) {
		return
	}
	for _, n := range filter(r.running(), func(n *node) bool { return !n.starting }) {
		if err := r.checkPool(n, func(state string) bool { return state != "absent" }); err != nil {
			r.violate(clientsServed, "%v", err)
		}
	}
}

// checkDiscovery checks that each node uses the servers that the DNS lists.
func (r *run) checkDiscovery() error {
	for _, n := range r.running() {
		if err := r.checkPool(n, func(state string) bool { return state == "up" }); err != nil {
			return err
		}
	}
	return nil
}

// checkPool checks that a node has the servers that the DNS lists in a suitable state, and with drain_removed the former ones too.
func (r *run) checkPool(n *node, isSuitable func(state string) bool) error {
	states, err := r.serverStates(n, "app")
	if err != nil {
		return err
	}
	for _, b := range r.pool.all {
		state := cmp.Or(states[b.Addr], "absent")
		isListed := slices.Contains(r.pool.listed, b)
		isDraining := state != "up" && drainsRemovedServers(r.settings)
		if isListed && !isSuitable(state) {
			return fmt.Errorf("%s is %s on %s", b.Name, state, n)
		}
		if !isListed && state != "absent" && !isDraining {
			return fmt.Errorf("%s has left the DNS, and is %s on %s", b.Name, state, n)
		}
	}
	return nil
}

// serverStates returns the states of an upstream's addresses on a node.
func (r *run) serverStates(n *node, name string) (map[string]string, error) {
	upstream, err := n.Client().Upstream(r.T.Context(), name)
	states := map[string]string{}
	for _, server := range upstream.Servers {
		for _, peer := range server.Peers {
			states[peer.Addr] = peer.State
		}
	}
	return states, err
}
