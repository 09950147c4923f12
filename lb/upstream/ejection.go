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

// AttemptCounts holds the attempt, error and latency counts of one upstream server, for outlier detection. It is part
// of an RPC format (docs/internals/formats.md).
type AttemptCounts struct {
	Attempts uint64                         `json:"attempts"`
	Errors   uint64                         `json:"errors"`  // 5xx responses except 501, and attempts without a response
	Latency  [len(latencyBounds) + 1]uint64 `json:"latency"` // histogram of response times; see LatencyBound for the buckets
}

// Add adds o to c.
func (c *AttemptCounts) Add(o *AttemptCounts) {
	c.Attempts = c.Attempts + o.Attempts
	c.Errors = c.Errors + o.Errors
	for i, n := range o.Latency {
		c.Latency[i] += n
	}
}

// LatencyBound returns the inclusive upper bound of any but the last bucket of AttemptCounts.Latency.
func LatencyBound(bucket int) time.Duration {
	return time.Duration(latencyBounds[bucket]) * time.Millisecond
}

// AttemptCountsByAddr returns the cumulative attempt, error and latency counts of the primary peers, by address. Stream
// sessions have no status code, so an attempt is counted when it begins, and as an error if it counts toward max_fails.
func (p *Pool) AttemptCountsByAddr(stream bool) map[string]AttemptCounts {
	all := make(map[string]AttemptCounts, len(p.primary.peers))
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	for i, r := range p.primary.records {
		c := r.readCounters()
		addr := p.primary.peers[i].AddrText
		o := AttemptCounts{Attempts: c.Requests, Errors: c.Failures}
		if !stream {
			o = AttemptCounts{Latency: c.Latencies}
			for _, list := range [][]statusCount{c.Responses.Few[:], c.Responses.More} {
				for _, s := range list {
					o.Attempts += s.N
					if s.Status == 0 || (s.Status >= 500 && s.Status != 501) { // any client can provoke a 501 with an unusual method
						o.Errors += s.N
					}
				}
			}
		}
		sum := all[addr]
		sum.Add(&o)
		all[addr] = sum
	}
	return all
}
