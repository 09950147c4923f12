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
	// slowStartWeightMultiplier multiplies all weights of a peer group during slow start, so that integer weights can ramp up in
	// small steps.
	slowStartWeightMultiplier = 100
	// slowStartStepInterval is the minimum time between weight updates.
	slowStartStepInterval = int64(10 * time.Millisecond)
	// timeNever is a time that is never reached.
	timeNever = math.MaxInt64
)

// slowStartNewPeers begins slow start for peers that are usable in p but were unusable or absent in old. It is called
// after p has replaced old.
func (p *Pool) slowStartNewPeers(old *Pool, now int64) {
	if old == nil || !p.hasSlowStart {
		return
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	before := map[*peerRecord]*Peer{}
	for _, peer := range old.Peers() {
		before[peer.record] = peer
	}
	for _, peer := range p.Peers() {
		switch was := before[peer.record]; {
		case peer.admissionPolicy == admitNone:
		case was != nil && was.ejection != nil:
			p.beginSlowStart(peer, now, p.ejection.SlowStart)
		case was == nil || was.admissionPolicy == admitNone:
			p.beginSlowStart(peer, now, 0)
		}
	}
}

// beginSlowStart starts ramping up a peer's weight, for at least minLength. The lock must be held.
func (p *Pool) beginSlowStart(peer *Peer, now int64, minLength time.Duration) {
	if (peer.slowStartNanos > 0 || minLength > 0) && p.hasSlowStart {
		peer.record.slowStartBeganAt = now
		peer.record.minSlowStartNanos = int64(minLength)
		p.shared.nextSlowStartStep = 0
	}
}

// weightFraction returns the fraction of its weight that the peer has at time now.
func (p *Peer) weightFraction(now int64) (num, denom int64) {
	age := now - p.record.slowStartBeganAt
	length := max(p.slowStartNanos, p.record.minSlowStartNanos)
	if p.record.slowStartBeganAt == timeUnset || age >= length {
		return 1, 1
	}
	ms := int64(time.Millisecond)
	return max(age, 0) / ms, max(length/ms, 1)
}

// updateSlowStartWeights updates all slow-start weights for time now. It does nothing on an inactive pool. The lock must be held.
func (p *Pool) updateSlowStartWeights(now int64) {
	if !p.primary.loadCache.inActivePool {
		return
	}
	p.shared.nextSlowStartStep = timeNever
	for _, g := range p.groups() {
		if p.hasSlowStart && g.inSlowStart(now) {
			g.updateWeights(g.maxWeightScale(), now)
			p.shared.nextSlowStartStep = now + slowStartStepInterval
		} else {
			g.restoreWeights()
		}
	}
}

// inSlowStart reports whether any peer in g is below its full weight.
func (g *peerGroup) inSlowStart(now int64) bool {
	for i := range g.peers {
		if num, denom := g.peers[i].weightFraction(now); num < denom {
			return true
		}
	}
	return false
}

// maxWeightScale returns the largest slow-start weight multiplier, up to slowStartWeightMultiplier, at which no weight overflows.
func (g *peerGroup) maxWeightScale() int32 {
	maxWeight := int32(1)
	for i := range g.peers {
		maxWeight = max(maxWeight, g.peers[i].weight)
	}
	return max(1, min(slowStartWeightMultiplier, math.MaxInt32/maxWeight))
}

// restoreWeights resets all peers to their configured weights. The lock must be held.
func (g *peerGroup) restoreWeights() {
	if g.weightScale != 1 {
		g.updateWeights(1, timeNever)
	}
}

// updateWeights sets the weights for time now, multiplied by scale.
func (g *peerGroup) updateWeights(scale int32, now int64) {
	g.loadCache.invalidateAll()
	g.totalWeight = 0
	g.equalWeights = true
	for i := range g.pickStates {
		p := &g.peers[i]
		s := &g.pickStates[i]
		weight := int64(p.weight) * int64(scale)
		if now != timeNever {
			num, denom := p.weightFraction(now)
			weight = max(1, weight*num/denom)
		}
		t := g.rrStates[i]
		t.rescale(int64(scale), int64(g.weightScale))
		t.effectiveWeight += int32(weight - int64(s.weight)*int64(scale)/int64(g.weightScale))
		s.weight = int32(weight)
		t.weight = int32(weight)
		t.effectiveWeight = min(max(t.effectiveWeight, 0), t.weight)
		g.totalWeight += weight
		g.equalWeights = g.equalWeights && s.weight == g.pickStates[0].weight
	}
	g.weightScale = scale
}

// rescale multiplies the round-robin weights by to/from, when slow start changes the group's weightScale.
func (t *rrState) rescale(to, from int64) {
	if to != from {
		t.currentWeight = t.currentWeight * to / from
		t.effectiveWeight = int32(int64(t.effectiveWeight) * to / from)
	}
}
