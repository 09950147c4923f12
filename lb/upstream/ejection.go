package upstream

import (
	"slices"
	"time"
)

// EjectionConfig limits the effect of outlier ejection on an upstream. The zero value disables it.
type EjectionConfig struct {
	MaxEjectedPercent int           // maximum share of ejected peers, in percent of the primary peers that are otherwise up
	SlowStart         time.Duration // minimum slow start duration for a peer whose ejection has ended
}

// Ejection excludes an outlier address, and all primary peers that have it, from load balancing, unless no other peer
// can take a request. Package node/feature/outlier selects the outliers.
type Ejection struct {
	Addr   string    `json:"addr"`
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
}

// SetEjections replaces the list of addresses that outlier detection excludes from load balancing. If it is longer than
// EjectionConfig.MaxEjectedPercent allows, only its first entries apply.
func (u *Upstream) SetEjections(list []Ejection) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if pool := u.Pool(); pool != nil && !slices.Equal(list, pool.shared.ejections) {
		pool.shared.ejections = list
		u.applyAdminAndHealth()
	}
}

// Ejection returns why and since when outlier detection has excluded the peer, or nil if it has not.
func (p *Peer) Ejection() *Ejection { return p.ejection }

// applyEjections marks the outliers as ejected, considering only primary peers that are fully up. It runs on every
// change of servers or states, so that MaxEjectedPercent also holds when the upstream shrinks.
func (p *Pool) applyEjections() {
	p.ejectedPeers = nil
	if len(p.shared.ejections) == 0 {
		return
	}
	up := 0
	byAddr := map[string][]int{}
	for i := range p.primary.peers {
		if peer := &p.primary.peers[i]; peer.admissionPolicy == admitAll {
			up = up + 1
			byAddr[peer.AddrText] = append(byAddr[peer.AddrText], i)
		}
	}
	allowed := up * p.ejection.MaxEjectedPercent / 100
	for i, e := range p.shared.ejections {
		allowed -= len(byAddr[e.Addr])
		if allowed < 0 {
			return
		}
		for _, index := range byAddr[e.Addr] {
			peer := &p.primary.peers[index]
			peer.ejection = &p.shared.ejections[i]
			peer.stateInputs.Ejected = true
			peer.admissionPolicy = admitNone
			peer.pickState.connLimit = 0
			p.ejectedPeers = append(p.ejectedPeers, index)
		}
	}
}

// chooseEjected returns the index of an ejected primary peer for a request that no other peer can take, or -1. The ejected peers
// take turns, and a request goes through them once, starting with its sticky peer. The lock must be held.
func (p *Pool) chooseEjected(a *PickArgs) int {
	now := a.Now / int64(time.Second)
	n := len(p.ejectedPeers)
	if n == 0 || (p.HasQueue() && p.hasBusyPeer(a, now)) {
		return -1
	}
	g := p.primary
	if a.numEjectedPassed == 0 {
		p.shared.nextEjected++
		a.firstEjected = p.shared.nextEjected
		if a.hasStickyServer() {
			if sticky := slices.Index(p.ejectedPeers, g.stickyPeerIndex(a)); sticky >= 0 {
				a.firstEjected = uint16(sticky)
			}
		}
	}
	for passed := int(a.numEjectedPassed); passed < n; passed++ {
		i := p.ejectedPeers[(int(a.firstEjected)+passed)%n]
		s := &g.pickStates[i]
		tried := !a.usingBackups && a.triedPeers.has(i)
		if !tried && s.hotState.activeConns < g.peers[i].maxConns && s.withinFailLimit(s.hotState, now) {
			a.numEjectedPassed = uint16(passed + 1)
			return i
		}
	}
	return -1
}

// hasBusyPeer reports whether only max_conns keeps a working peer from taking the request, so that waiting in the queue is better
// than an ejected peer. The lock must be held.
func (p *Pool) hasBusyPeer(a *PickArgs, now int64) bool {
	current := p.group(a.usingBackups)
	for _, g := range p.groups() {
		if a.usingBackups && g != current {
			continue
		}
		for i := range g.peers {
			s := &g.pickStates[i]
			tried := g == current && a.triedPeers.has(i)
			if !tried && g.peers[i].admissionPolicy == admitAll && s.withinFailLimit(s.hotState, now) {
				return true
			}
		}
	}
	return false
}
