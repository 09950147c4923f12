package upstream

import (
	"slices"
	"strings"
)

// DegradedUpstreams returns the upstreams that may have a peer that is not up, or a server without an address, in no particular
// order. It visits only them and those that have changed since the last call.
func (t *Table) DegradedUpstreams() []*Upstream {
	return t.possiblyDegraded.Filter(func(u *Upstream) bool {
		return !u.isRemoved.Load() && (u.Pool().mayHaveUnavailablePeers() || len(u.UnresolvedServers()) > 0)
	})
}

// markPossiblyDegraded must follow every change that can make a peer unavailable or leave a server without an address. It does
// nothing on a nil Upstream.
func (u *Upstream) markPossiblyDegraded() {
	if u != nil {
		u.table.possiblyDegraded.Add(u, &u.possiblyDegradedFlag)
	}
}

// mayHaveUnavailablePeers reports whether a peer is not up, or has reached max_fails. Such a peer is up again after fail_timeout,
// but only until it is picked.
func (p *Pool) mayHaveUnavailablePeers() bool {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	return slices.ContainsFunc(p.Peers(), func(peer *Peer) bool {
		return ComputeState(peer.stateInputs) != StateUp || peer.pickState.hotState.fails >= peer.pickState.maxFails
	})
}

// UnresolvedServers returns the server lines that have no address.
func (u *Upstream) UnresolvedServers() (list []Server) {
	u.mu.Lock()
	defer u.mu.Unlock()
	servers := u.inputs.effectiveServerList()
	if !servers.needsDNS {
		return nil
	}
	hasPeers := map[ServerID]bool{}
	for _, p := range u.Pool().Peers() {
		if !p.IsUnlisted() {
			hasPeers[p.ServerLineID] = true
		}
	}
	for i := range servers.lines {
		if s := &servers.lines[i]; !hasPeers[s.LineID(u.name)] {
			list = append(list, *s)
		}
	}
	return list
}

// UnresolvedCause says why the server lines from UnresolvedServers have no address.
func UnresolvedCause(lines []Server) string {
	var services []string
	for i := range lines {
		if q := lines[i].DNSQuery; !q.Discovery.IsZero() {
			services = append(services, q.Host)
		}
	}
	const unresolved = "the servers' names are not resolved"
	if len(services) == 0 {
		return unresolved
	}
	cause := "discovery has found no ready endpoints of the service " + strings.Join(services, ", ")
	if len(services) < len(lines) {
		cause += ", and " + unresolved
	}
	return cause
}
