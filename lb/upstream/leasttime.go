package upstream

import (
	"time"

	"github.com/weir-lb/weir/config"
)

// leastTime picks the peer that is expected to finish all its requests first, relative to its weight. Ties are broken
// by round robin.
type leastTime struct {
	measure  config.TimeKind
	inflight bool
}

// timeIndex returns the index of m's moving average in peerRecord.times.
func timeIndex(m config.TimeKind) uint8 { return uint8(m-config.TimeHeader) & 1 }

const (
	maxBucketMillis = 5000 // all slower peers rank equally
	bucketMillis    = 20   // times in the same bucket rank equally
)

func (m leastTime) prepare(g, _ *group) { g.loads.loader = m }

func (m leastTime) pick(g *group, a *PickArgs, now int64) int {
	if i := g.pickBound(a, now); i >= 0 {
		return i
	}
	if m.inflight {
		m.updateAging(g, a)
	}
	return g.leastLoaded(a, true)
}

// load implements loader. With inflight, every pick adds the age of each available peer's in-flight requests to its
// average. Most averages are stable until a known time, so that work can be skipped.
func (m leastTime) load(g *group, i int, at int64) (load, until int64) {
	s, ms := &g.slots[i], at/int64(time.Millisecond)
	if load, until = s.availability(at); load == unavailable {
		return load, until
	}
	if until = m.decayStart(s); ms >= until {
		load, until = m.decayedBucket(s, g.records[i], at)
		return g.weightedLoad(s, load*(1+int64(s.hot.conns))), until
	}
	f := g.inflight[i]
	if !m.inflight || f.requests == 0 {
		return g.weightedLoad(s, int64(s.hot.buckets[timeIndex(m.measure)])*(1+int64(s.hot.conns))), until
	}
	if !f.isStable(ms) {
		f.observe(ms)
		if !g.loads.active {
			g.records[i].invalidateLoad() // invalidate the active group's cached load
		}
	}
	if f.isStable(ms) {
		until = min(until, f.stableUntil())
	} else {
		g.loads.nextExpiry = min(g.loads.nextExpiry, until)
		until = aging
	}
	return m.inflightLoad(g, i), until
}

// decayStart returns the time in ms at which the averages of s start to decay, or never.
func (m leastTime) decayStart(s *slot) int64 {
	if s.hot.buckets[timeIndex(m.measure)] <= bucketMillis {
		return never
	}
	return s.failTimeoutEnd()
}

// inflightLoad returns the load of a peer that has in-flight requests.
func (m leastTime) inflightLoad(g *group, i int) int64 {
	s, f, which := &g.slots[i], g.inflight[i], timeIndex(m.measure)
	if f.buckets[which] == 0 {
		f.buckets[which] = int16(timeBucket(max(g.records[i].times[which], f.average)))
	}
	return g.weightedLoad(s, int64(f.buckets[which])*(1+int64(s.hot.conns)))
}

// updateAging updates the in-flight averages that are not stable. This rarely changes a load.
func (m leastTime) updateAging(g *group, a *PickArgs) {
	l, ms, which := g.loads, a.Now/int64(time.Millisecond), timeIndex(m.measure)
	if !l.active || ms >= l.nextExpiry {
		return // all loads will be recomputed anyway
	}
	list := l.aging
	l.aging = list[:0]
	for _, i := range list {
		if l.validUntil[i] != aging || a.tried.has(int(i)) {
			continue
		}
		f := g.inflight[i]
		if f.observe(ms); f.buckets[which] == 0 {
			l.set(i, m.inflightLoad(g, int(i)))
		}
		if f.isStable(ms) {
			l.validUntil[i] = min(m.decayStart(&g.slots[i]), f.stableUntil())
			l.nextExpiry = min(l.nextExpiry, l.validUntil[i])
		} else {
			l.aging = append(l.aging, i)
		}
	}
}

// decayedBucket returns the time bucket of a peer that has not been picked for a long time, including the age of its
// in-flight requests, and the time in ms until which it is valid. Such peers are rare under load.
func (m leastTime) decayedBucket(s *slot, r *peerRecord, at int64) (step, until int64) {
	now := at / int64(time.Second)
	t := m.decayedAverage(s, r, now)
	if !m.inflight || r.inflight.requests == 0 {
		return timeBucket(t), (now + 1) * 1000
	}
	r.inflight.observe(at / int64(time.Millisecond))
	return timeBucket(max(t, r.inflight.average)), 0
}

// bucket returns a peer's rounded average at second now.
func (m leastTime) bucket(s *slot, r *peerRecord, now int64) int64 {
	return timeBucket(m.decayedAverage(s, r, now))
}

// decayedAverage returns a peer's average at second now. It halves for every fail_timeout in which the peer was not
// picked, so that a once-slow peer gets traffic again.
func (m leastTime) decayedAverage(s *slot, r *peerRecord, now int64) int64 {
	t := r.times[timeIndex(m.measure)]
	idle, timeout := now-s.hot.checked, int64(s.failTimeout)
	if idle > timeout && t > 0 {
		t >>= min(uint64(idle/(timeout+1)), 63)
	}
	return t
}

// timeBucket rounds a time in ms so that similar times compare equal.
func timeBucket(t int64) int64 {
	if t > maxBucketMillis {
		return maxBucketMillis
	}
	ms := uint32(t)
	return int64(ms + bucketMillis - ms%bucketMillis)
}
