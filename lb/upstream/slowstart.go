package upstream

import (
	"math"
	"time"
)

// Slow start: when a server becomes usable (it recovers, passes its first check, or is added to a running upstream),
// its weight grows linearly from zero to the configured value over slow_start. Weights are integers, so while any peer
// ramps up, its whole group counts in hundredths. Weights are updated lazily during picks, because nothing else reads
// them.

const (
	// slowStartScale multiplies a group's weights during slow start.
	slowStartScale = 100
	// rampUpInterval is the minimum time between weight updates.
	rampUpInterval = int64(10 * time.Millisecond)
	// never is a time that is never reached.
	never = math.MaxInt64
)

// slowStartNewPeers begins slow start for peers that are usable in p but were unusable or absent in old. It is called
// after p has replaced old.
func (p *Pool) slowStartNewPeers(old *Pool, now int64) {
	if old == nil || !p.hasSlowStart {
		return
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	before := map[*peerRecord]admission{}
	for _, peer := range old.Peers() {
		before[peer.record] = peer.admit
	}
	for _, peer := range p.Peers() {
		if was, known := before[peer.record]; peer.admit != admitNone && (!known || was == admitNone) {
			p.beginSlowStart(peer, now)
		}
	}
}

// beginSlowStart starts ramping up a peer's weight. The lock must be held.
func (p *Pool) beginSlowStart(peer *Peer, now int64) {
	if peer.slowStart > 0 && p.hasSlowStart {
		peer.record.slowStartAt = now
		p.shared.nextRampUp = 0
	}
}

// weightFraction returns the fraction of its weight that the peer has at time now.
func (p *Peer) weightFraction(now int64) (num, denom int64) {
	age := now - p.record.slowStartAt
	if p.record.slowStartAt == longAgo || age >= p.slowStart {
		return 1, 1
	}
	ms := int64(time.Millisecond)
	return max(age, 0) / ms, max(p.slowStart/ms, 1)
}

// rampUp updates all slow-start weights for time now. It does nothing on an inactive pool. The lock must be held.
func (p *Pool) rampUp(now int64) {
	if !p.primary.loads.active {
		return
	}
	p.shared.nextRampUp = never
	for _, g := range p.groups() {
		if p.hasSlowStart && g.inSlowStart(now) {
			g.updateWeights(g.maxScale(), now)
			p.shared.nextRampUp = now + rampUpInterval
		} else {
			g.restoreWeights()
		}
	}
}

// inSlowStart reports whether any peer in g is below its full weight.
func (g *group) inSlowStart(now int64) bool {
	for i := range g.peers {
		if num, denom := g.peers[i].weightFraction(now); num < denom {
			return true
		}
	}
	return false
}

// maxScale returns the largest scale, up to slowStartScale, at which no weight overflows.
func (g *group) maxScale() int32 {
	maxWeight := int32(1)
	for i := range g.peers {
		maxWeight = max(maxWeight, g.peers[i].weight)
	}
	return max(1, min(slowStartScale, math.MaxInt32/maxWeight))
}

// restoreWeights resets all peers to their configured weights. The lock must be held.
func (g *group) restoreWeights() {
	if g.scale != 1 {
		g.updateWeights(1, never)
	}
}

// updateWeights sets the weights for time now, multiplied by scale.
func (g *group) updateWeights(scale int32, now int64) {
	g.loads.invalidateAll()
	g.totalWeight, g.equalWeights = 0, true
	for i := range g.slots {
		p, s := &g.peers[i], &g.slots[i]
		weight := int64(p.weight) * int64(scale)
		if now != never {
			num, denom := p.weightFraction(now)
			weight = max(1, weight*num/denom)
		}
		t := g.rr[i]
		t.rescale(int64(scale), int64(g.scale))
		t.effective += int32(weight - int64(s.weight)*int64(scale)/int64(g.scale))
		s.weight, t.weight = int32(weight), int32(weight)
		t.effective = min(max(t.effective, 0), t.weight)
		g.totalWeight += weight
		g.equalWeights = g.equalWeights && s.weight == g.slots[0].weight
	}
	g.scale = scale
}

// rescale converts the round-robin state to another weight scale.
func (t *rrState) rescale(to, from int64) {
	if to != from {
		t.current = t.current * to / from
		t.effective = int32(int64(t.effective) * to / from)
	}
}
