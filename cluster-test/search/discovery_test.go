package search

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
)

func hasDiscovery(s settings) bool { return !s.is("discovery", "static") }

func drainsRemovedServers(s settings) bool {
	return hasDiscovery(s) && keepsSessions(s) && s.is("removed", "drain")
}

func discoveryOperations() map[string]operation {
	change := func(weight int, prepare func(*run, []string) *plan, parameters ...choices) operation {
		return operation{weight: weight, suits: hasDiscovery, delays: duringWrite, parameters: parameters, prepare: prepare}
	}
	return map[string]operation{
		"add-backend":    change(2, (*run).prepareNewBackend),
		"retire-backend": change(3, onFirst((*run).spareBackends, (*run).retireBackend)),
		"move-backend":   change(2, (*run).prepareMove, choices{"port", "machine"}),
		"mislead":        change(4, (*run).prepareWrongDNS, choices{"one", "one", "most"}, oneNode),
		"correct-dns":    {followUpWeight: 1, prepare: (*run).prepareCorrectDNS},
	}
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
	b := &backend{Backend: r.AddBackend(r.nextBackendName())}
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

// prepareMove replaces a backend with one that has the same SRV target, as a scheduler does.
func (r *run) prepareMove(args []string) *plan {
	spare := r.spareBackends()
	if len(spare) == 0 || !r.settings.is("discovery", "srv") {
		return nil
	}
	old := spare[0]
	start := old.AddSuccessorOnNewMachine
	if args[0] == "port" {
		start = old.AddSuccessorOnNextPort
	}
	return planOf(func() {
		b := &backend{Backend: start(r.nextBackendName())}
		r.pool.all = append(r.pool.all, b)
		r.listInDNS(append(without(r.pool.listed, []*backend{old}), b))
		r.extendFaults()
		r.promises.poolChanged()
	})
}

func (r *run) nextBackendName() string { return fmt.Sprint("app", len(r.pool.all)+1) }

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
