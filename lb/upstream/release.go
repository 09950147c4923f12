package upstream

import (
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/outcome"
)

// Release releases the peer picked with a and records the outcome. It reports whether this failure disabled the peer,
// which the caller logs as "upstream server temporarily disabled"; concurrent failures do not report it again. It does
// nothing if no peer is picked.
func (p *Pool) Release(a *PickArgs, o AttemptOutcome) (disabled bool) {
	peer := a.pickedPeer
	if peer == nil {
		return false
	}
	a.pickedPeer = nil
	r := peer.record
	peer.poolState.mu.Lock()
	defer peer.poolState.mu.Unlock()
	if o.Failed || r.loadFollowsRequests() {
		r.invalidateLoad()
	}
	if a.countedAsInflight {
		a.countedAsInflight = false
		r.inflight.removeRequest(o.ResponseTime, o.Now)
	}
	r.updateCounters(&o)
	peer.countOutcome(a, &o)
	r.updateAverageTimes(&p.methodConfig, &o)
	r.hotState.activeConns--
	peer.poolState.queue.notify(peer.poolState.queue.first)
	if r.hotState.activeConns == 0 && r.retired.Load() {
		peer.poolState.numRemovedPeersInUse--
	}
	if r.shared != nil {
		r.shared.endRequest(a, o.Now)
	}
	if o.Failed || o.Unreachable {
		peer.noteUnreachable(&o)
	}
	if o.Failed {
		if a.Now < peer.poolState.recoveredAt {
			return false
		}
		disabled = !p.isSinglePeer && peer.recordFailure(&o)
		peer.reportFailure(o.Now, disabled)
		if p.IsSticky() {
			a.recordStickyFailure(peer, &o)
		}
		if r.hotState.fails >= peer.pickState.maxFails || r.failure != nil {
			p.recordFailedAttempt(peer, a, &o)
		}
		return disabled && !peer.isLastUsable
	}
	if r.hotState.fails == 0 && !r.counters.Out {
		return false
	}
	if o.Kind != outcome.Abandoned {
		r.failures.recordSuccess()
	}
	if p.isSinglePeer || r.lastFailureAtSeconds < r.hotState.failPeriodStart {
		p.clearFails(peer, o.Now)
	}
	return false
}

func (r *peerRecord) updateCounters(o *AttemptOutcome) {
	c := r.counters
	c.Released = max(c.Released, o.Now)
	c.Responses.add(o.Status)
	if o.ConnectTime > 0 {
		c.Connect = movingAverage(c.Connect, o.ConnectTime.Milliseconds())
	}
	if o.FirstByteTime > 0 {
		c.FirstByte = movingAverage(c.FirstByte, o.FirstByteTime.Milliseconds())
	}
	c.Sent += uint64(max(0, o.BytesSent))
	c.Received += uint64(max(0, o.BytesReceived))
	if o.Failed {
		c.Failures++
	}
}

// responseCounts counts attempts by status code, with 0 for no response. A peer returns few distinct codes, so the
// search is linear and the first few are stored inline.
type responseCounts struct {
	Few  [4]statusCount
	More []statusCount
}

type statusCount struct {
	Status int
	N      uint64
}

func (r *responseCounts) add(status int) {
	for i := range r.Few {
		if c := &r.Few[i]; c.N == 0 || c.Status == status {
			c.Status = status
			c.N++
			return
		}
	}
	for i := range r.More {
		if r.More[i].Status == status {
			r.More[i].N++
			return
		}
	}
	r.More = append(r.More, statusCount{status, 1})
}

func (r *responseCounts) byStatus() map[int]uint64 {
	all := map[int]uint64{}
	for _, c := range append(r.Few[:], r.More...) {
		if c.N > 0 {
			all[c.Status] = c.N
		}
	}
	return all
}

// endDowntime ends the period in which max_fails had disabled the peer, at time t, and adds it to Downtime.
func (c *peerCounters) endDowntime(t int64) {
	if c.Out {
		c.Out = false
		c.Downtime += t - c.Downstart
	}
}

// updateAverageTimes adds the times of a successful attempt to the averages. Other attempts are ignored, so that a peer that
// fails fast does not look fast.
func (r *peerRecord) updateAverageTimes(m *config.BalancingMethod, o *AttemptOutcome) {
	if o.Failed || o.RetriedButPeerOK || o.HeaderTime < 0 {
		return
	}
	r.addSample(config.LeastTimeLastByte, o.ResponseTime)
	if m.Inflight && m.Time != config.LeastTimeLastByte {
		return // RecordHeaderTime has already recorded the header time.
	}
	r.addSample(config.LeastTimeHeader, o.HeaderTime)
}

// RecordHeaderTime records, before Release, that the response header arrived elapsed after the start of the attempt. It
// is a no-op except for least_time header inflight.
func (p *Pool) RecordHeaderTime(a *PickArgs, elapsed time.Duration, now int64) {
	if !p.methodConfig.Inflight || p.methodConfig.Time == config.LeastTimeLastByte || a.pickedPeer == nil {
		return
	}
	r := a.pickedPeer.record
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	r.invalidateLoad()
	r.addSample(config.LeastTimeHeader, elapsed)
	if a.countedAsInflight {
		a.countedAsInflight = false
		r.inflight.removeRequest(elapsed, now)
	}
}

// movingAverage moves avg, in ms, a twentieth of the way toward v. As in nginx, 0 means no samples yet, and the first
// sample is used as is.
func movingAverage(avg, v int64) int64 {
	if avg == 0 {
		return v
	}
	return int64(0.5 + float64(float64(v)*0.05) + float64(float64(avg)*0.95))
}

func (r *peerRecord) addSample(m config.LeastTimeMetric, elapsed time.Duration) {
	i := timeMetricIndex(m)
	r.avgLatenciesMillis[i] = movingAverage(r.avgLatenciesMillis[i], elapsed.Milliseconds())
	r.hotState.roundedAvgLatencies[i] = int16(roundLatencyToBucket(r.avgLatenciesMillis[i]))
	r.inflight.roundedAvgLatencies[i] = 0
}
