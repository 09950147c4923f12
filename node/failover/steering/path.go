package steering

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	// After this many probes without an answer, a peer gets no new connections, and then only the packets of its long ones.
	missesUntilNoShare = 2
	missesUntilSilent  = 8
	// reconnectionGrace is the time that the peers get to answer after this node has been cut off.
	reconnectionGrace = missesUntilSilent * updateInterval
)

// path is the way to a peer, as the probes show it.
type path struct {
	Addr       netip.Addr `json:"address"`
	IsVerified bool       `json:"verified"` // a probe has returned
	Misses     int        `json:"misses"`   // the probes without an answer since

	returnedAt   time.Time // of the last probe
	missedAt     time.Time // when Misses last was missesUntilNoShare or more
	hasLostBytes bool      // in the last period; see judgeBytes
	absence
}

func (p *path) works() bool { return p != nil && p.IsVerified && p.Misses < missesUntilNoShare }

// restart makes the path count as new, which is probed more often. p may be nil.
func (p *path) restart() {
	if p != nil {
		p.IsVerified = false
		p.Misses = 0
	}
}

// updateCutOff finds out whether this node can judge the silence of others.
func (s *Service) updateCutOff(a *address, f *facts) {
	a.isCutOff = slices.Contains(f.holding.CutOff, a.addr)
	if a.isRouted {
		a.isCutOff = a.serves && !f.self().HasBGPSession
	}
	for _, way := range a.paths {
		a.isCutOff = a.isCutOff && !way.works()
	}
	if a.isCutOff {
		a.cutOffAt = time.Now()
	}
}

// isSilent reports whether packets no longer visit a peer in search of their connection.
func (a *address) isSilent(p *peer, way *path) bool {
	if a.isCutOff || time.Since(a.cutOffAt) < reconnectionGrace {
		return false
	}
	o := p.offerFor(a.addr)
	isTakingOver := o.Stands && !o.IsActive && (!a.isHeld || time.Since(a.acquiredAt) < lingerPeriod)
	if isTakingOver && way.isPresent() && !p.hasEnded(way) { // a holder returns probes only once it has lost the address
		return false
	}
	// If probes have outlasted its cluster messages, the other nodes need time to stop resetting unknown connections.
	isDead := !p.isAlive && !way.returnedAt.After(p.lostAt)
	return way.Misses >= missesUntilSilent || (isDead && way.Misses >= missesUntilNoShare)
}

// neighborsOf returns the peers in this node's subnet with which it may exchange packets, and updates the list of their paths.
func (s *Service) neighborsOf(a *address) (list []neighbor) {
	paths := map[string]*path{}
	for _, id := range s.peersByNeed(a) {
		p := s.peers[id]
		o := s.offerOf(a, id)
		isNeeded := o.IsActive || time.Since(a.activeAt) < lingerPeriod
		isKnown := slices.ContainsFunc(list, func(n neighbor) bool { return n.NodeAddr == o.NodeAddr }) // as after a change of identity
		if !isNeeded || isKnown || a.checkOffer(&o) != "" || len(list) == netif.MaxSteeringPeers {
			continue
		}
		way := a.paths[id]
		if way == nil || way.Addr != o.NodeAddr {
			way = &path{Addr: o.NodeAddr}
		}
		paths[id] = way
		if !p.isResponsive() && way.works() { // it has a plan, so it may have become active since its last offer
			o.IsActive = true
			o.IsNew = false
		}
		list = append(list, neighbor{
			offer:        o,
			isSilent:     a.isSilent(p, way),
			isReachable:  way.works(),
			isResponsive: p.isResponsive(),
			isAwaited:    s.solicits(a, id, way),
			isPresent:    way.isPresent(),
		})
	}
	a.paths = paths
	return list
}

// peersByNeed returns the IDs of the peers, first of those that must be in a plan even if it has no room for all.
func (s *Service) peersByNeed(a *address) []string {
	var holders, active, standbys, dead []string
	for _, id := range slices.Sorted(maps.Keys(s.peers)) {
		switch o := s.offerOf(a, id); {
		case o.Holds || (a.kept != nil && a.kept.successorID == id):
			holders = append(holders, id)
		case o.IsActive:
			active = append(active, id)
		case s.peers[id].isAlive:
			standbys = append(standbys, id)
		default:
			dead = append(dead, id)
		}
	}
	return slices.Concat(holders, active, standbys, dead)
}

// checkOffer returns why no packets can be exchanged with the node of an offer, as a phrase that follows its name, or "".
func (a *address) checkOffer(o *offer) string {
	switch {
	case o.Problem != "":
		return "cannot pass on packets: " + o.Problem
	case !o.Addr.IsValid():
		return `does not have the address, or has "keep_connections=off"`
	case !slices.ContainsFunc(a.link.Networks, func(p netip.Prefix) bool { return p.Contains(o.NodeAddr) }):
		return "is in another subnet"
	case o.NodeAddr == a.link.Addr:
		return "has the same IP address"
	}
	return ""
}

// probe probes the paths. Those that are new are probed at every update. A miss counts only at the regular interval, so a process that
// has stalled does not take its peers for silent.
func (s *Service) probe(a *address) {
	isDue := time.Since(a.probedAt) >= updateInterval*9/10
	isNew := func(p *path) bool { return !p.IsVerified && p.Misses < missesUntilSilent }
	if len(a.paths) == 0 || (!isDue && !slices.ContainsFunc(slices.Collect(maps.Values(a.paths)), isNew)) {
		return
	}
	answers, err := s.steerer.Probe(a.addr)
	if err != nil {
		return
	}
	if isDue {
		a.probedAt = time.Now()
	}
	for _, p := range a.paths {
		switch {
		case slices.Contains(answers.Returned, p.Addr):
			p.IsVerified = true
			p.Misses = 0
			p.returnedAt = time.Now()
			p.seeSign(time.Now())
		case isDue:
			p.Misses++
		}
		if slices.Contains(answers.Present, p.Addr) {
			p.seeSign(time.Now())
		}
		if p.Misses >= missesUntilNoShare {
			p.missedAt = time.Now()
		}
	}
}
