package upstream

import (
	"time"

	"github.com/weir-lb/weir/config"
)

// leastTime picks the peer that is expected to finish all its requests first, relative to its weight. Ties are broken
// by round robin.
type leastTime struct {
	metric        config.LeastTimeMetric
	countInflight bool
}

// timeMetricIndex returns the index of m's moving average in peerRecord.avgLatenciesMillis.
func timeMetricIndex(m config.LeastTimeMetric) uint8 { return uint8(m-config.LeastTimeHeader) & 1 }

const (
	maxLatencyBucketMillis   = 5000 // least_time treats all response times above this as equal
	latencyBucketWidthMillis = 20   // least_time rounds response times to this step, so that similar times tie
)

func (m leastTime) prepare(g, _ *peerGroup) { g.loadCache.calculator = m }

func (m leastTime) pick(g *peerGroup, a *PickArgs, now int64) int {
	if i := g.pickSticky(a, now); i >= 0 {
		return i
	}
	if m.countInflight {
		m.updateInflightAverages(g, a)
	}
	return g.leastLoaded(a, true)
}

// load implements loadCalculator. With least_time's inflight parameter, every pick must update each available peer's
// moving average of in-flight request age. Most averages cannot change before a known time, so the update is skipped
// until then.
func (m leastTime) load(g *peerGroup, i int, at int64) (load, until int64) {
	s := &g.pickStates[i]
	ms := at / int64(time.Millisecond)
	load, until = s.zeroLoadIfAvailable(at)
	if load == unavailablePeerLoad {
		return load, until
	}
	until = m.latencyDecayStart(s)
	if ms >= until {
		load, until = m.decayedLatencyBucket(s, g.records[i], at)
		return g.weightedLoad(s, load*(1+s.hotState.requests())), until
	}
	f := g.inflight[i]
	if !m.countInflight || f.numRequests == 0 {
		return g.weightedLoad(s, int64(s.hotState.roundedAvgLatencies[timeMetricIndex(m.metric)])*(1+s.hotState.requests())), until
	}
	if !f.isAvgAgeStable(ms) {
		f.sampleMeanAge(ms)
		if !g.loadCache.inActivePool {
			g.records[i].invalidateLoad() // g belongs to an outdated pool, so the active pool's cached load must be invalidated too
		}
	}
	if f.isAvgAgeStable(ms) {
		until = min(until, f.avgAgeStableUntil())
	} else {
		g.loadCache.nextExpiry = min(g.loadCache.nextExpiry, until)
		until = expiresAfterOnePick
	}
	return m.inflightLoad(g, i), until
}

// latencyDecayStart returns the time in ms at which the average response times of peer s start to decay because it is not
// being picked, or timeNever.
func (m leastTime) latencyDecayStart(s *peerPickState) int64 {
	if s.hotState.roundedAvgLatencies[timeMetricIndex(m.metric)] <= latencyBucketWidthMillis {
		return timeNever
	}
	return s.failTimeoutEnd()
}

// inflightLoad returns the load of a peer that has in-flight requests.
func (m leastTime) inflightLoad(g *peerGroup, i int) int64 {
	s := &g.pickStates[i]
	f := g.inflight[i]
	which := timeMetricIndex(m.metric)
	if f.roundedAvgLatencies[which] == 0 {
		f.roundedAvgLatencies[which] = int16(roundLatencyToBucket(max(g.records[i].avgLatenciesMillis[which], f.avgAgeMillis)))
	}
	return g.weightedLoad(s, int64(f.roundedAvgLatencies[which])*(1+s.hotState.requests()))
}

// updateInflightAverages samples the in-flight request age of each peer whose moving average of that age is still
// changing. This rarely changes a peer's load.
func (m leastTime) updateInflightAverages(g *peerGroup, a *PickArgs) {
	l := g.loadCache
	ms := a.Now / int64(time.Millisecond)
	which := timeMetricIndex(m.metric)
	if !l.inActivePool || ms >= l.nextExpiry {
		return // the load cache is inactive or has expired, so this pick recomputes the loads anyway
	}
	list := l.peersToRecomputeEveryPick
	l.peersToRecomputeEveryPick = list[:0]
	for _, i := range list {
		if l.validUntil[i] != expiresAfterOnePick || a.triedPeers.has(int(i)) {
			continue
		}
		f := g.inflight[i]
		f.sampleMeanAge(ms)
		if f.roundedAvgLatencies[which] == 0 {
			l.set(i, m.inflightLoad(g, int(i)))
		}
		if f.isAvgAgeStable(ms) {
			l.validUntil[i] = min(m.latencyDecayStart(&g.pickStates[i]), f.avgAgeStableUntil())
			l.nextExpiry = min(l.nextExpiry, l.validUntil[i])
		} else {
			l.peersToRecomputeEveryPick = append(l.peersToRecomputeEveryPick, i)
		}
	}
}

// decayedLatencyBucket returns the rounded response time of a peer that has not been picked for a long time, taking the
// age of its in-flight requests into account, and the time in ms until which that value is valid. Such peers are rare
// under load.
func (m leastTime) decayedLatencyBucket(s *peerPickState, r *peerRecord, at int64) (step, until int64) {
	now := at / int64(time.Second)
	t := m.decayedAvgLatency(s, r, now)
	if !m.countInflight || r.inflight.numRequests == 0 {
		return roundLatencyToBucket(t), (now + 1) * 1000
	}
	r.inflight.sampleMeanAge(at / int64(time.Millisecond))
	return roundLatencyToBucket(max(t, r.inflight.avgAgeMillis)), 0
}

// decayedAvgLatency returns a peer's average response time in ms; now is in seconds. The average halves for every
// fail_timeout in which the peer was not picked, so that a once-slow peer gets traffic again.
func (m leastTime) decayedAvgLatency(s *peerPickState, r *peerRecord, now int64) int64 {
	t := r.avgLatenciesMillis[timeMetricIndex(m.metric)]
	idle := now - s.hotState.failPeriodStart
	timeout := int64(s.failTimeoutSeconds)
	if idle > timeout && t > 0 {
		t >>= min(uint64(idle/(timeout+1)), 63)
	}
	return t
}

// roundLatencyToBucket rounds a response time in ms up to the next multiple of latencyBucketWidthMillis, so that least_time treats
// similar times as equal. Times above maxLatencyBucketMillis all yield that value.
func roundLatencyToBucket(t int64) int64 {
	if t > maxLatencyBucketMillis {
		return maxLatencyBucketMillis
	}
	ms := uint32(t)
	return int64(ms + latencyBucketWidthMillis - ms%latencyBucketWidthMillis)
}
