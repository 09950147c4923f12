package upstream

import (
	"time"

	"github.com/weir-lb/weir/config"
)

// Release releases the peer picked with a and records the outcome. It reports whether this failure disabled the peer,
// which the caller logs as "upstream server temporarily disabled"; concurrent failures do not report it again. It does
// nothing if no peer is picked.
func (p *Pool) Release(a *PickArgs, o Outcome) (disabled bool) {
	peer := a.peer
	if peer == nil {
		return false
	}
	a.peer = nil
	r := peer.record
	peer.shared.mu.Lock()
	defer peer.shared.mu.Unlock()
	r.invalidateLoad()
	if a.inflightCounted {
		a.inflightCounted = false
		r.inflight.end(o.ResponseTime, o.Now)
	}
	r.countOutcome(o)
	r.sampleTimes(&p.methodConfig, o)
	r.hot.conns--
	peer.shared.queue.notify(peer.shared.queue.first)
	if r.hot.conns == 0 && r.retired.Load() {
		peer.shared.zombies--
	}
	if o.Failed {
		disabled = !p.single && peer.recordFailure(o.Now)
		peer.reportFailure(o.Now, disabled)
		return disabled
	}
	if p.single || r.accessed < r.hot.checked {
		p.clearFails(peer, o.Now)
	}
	return false
}

// recordFailure counts a failure at time t and reports whether it disables the peer.
func (p *Peer) recordFailure(t int64) bool {
	s, h, r := p.slot, p.slot.hot, p.record
	now := t / int64(time.Second)
	// If checked is newer than the last failure, a pick opened this period, and the one trial request of this
	// fail_timeout has failed too.
	probe := r.accessed < h.checked
	h.fails = min(h.fails+1, noLimit-1)
	r.accessed, h.checked = now, now
	if s.failLimit == noLimit {
		return false
	}
	r.rr.effective = max(0, r.rr.effective-s.weight/s.failLimit)
	if h.fails < s.failLimit {
		return false
	}
	c := &r.counters
	if !c.Out {
		c.Out, c.Downstart = true, t
		c.Unavail++
	}
	return h.fails == s.failLimit || probe
}

// countOutcome adds o to the peer's statistics.
func (r *peerRecord) countOutcome(o Outcome) {
	c := &r.counters
	c.Responses.add(o.Status)
	if o.HeaderTime >= 0 {
		c.Latencies[latencyBucket(o.ResponseTime)]++
		c.Latency += o.ResponseTime
	}
	if o.Connect > 0 {
		c.Connect = movingAverage(c.Connect, o.Connect.Milliseconds())
	}
	if o.FirstByte > 0 {
		c.FirstByte = movingAverage(c.FirstByte, o.FirstByte.Milliseconds())
	}
	c.Sent += uint64(max(0, o.Sent))
	c.Received += uint64(max(0, o.Received))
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

// endDowntime ends the period in which the peer was disabled.
func (c *counters) endDowntime(t int64) {
	if c.Out {
		c.Out = false
		c.Downtime += t - c.Downstart
	}
}

// sampleTimes adds the times of a successful attempt to the averages. Other attempts are ignored, so that a peer that
// fails fast does not look fast.
func (r *peerRecord) sampleTimes(m *config.Method, o Outcome) {
	if o.Failed || o.Next || o.HeaderTime < 0 {
		return
	}
	r.addSample(config.TimeLastByte, o.ResponseTime)
	if m.Inflight && m.Time != config.TimeLastByte {
		return // already recorded by HeaderReceived
	}
	r.addSample(config.TimeHeader, o.HeaderTime)
}

// HeaderReceived records, before Release, that the response header arrived elapsed after the start of the attempt. It
// is a no-op except for least_time header inflight.
func (p *Pool) HeaderReceived(a *PickArgs, elapsed time.Duration, now int64) {
	if !p.methodConfig.Inflight || p.methodConfig.Time == config.TimeLastByte || a.peer == nil {
		return
	}
	r := a.peer.record
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	r.invalidateLoad()
	r.addSample(config.TimeHeader, elapsed)
	if a.inflightCounted {
		a.inflightCounted = false
		r.inflight.end(elapsed, now)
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

// addSample adds a time to the moving average for m.
func (r *peerRecord) addSample(m config.TimeKind, elapsed time.Duration) {
	i := timeIndex(m)
	r.times[i] = movingAverage(r.times[i], elapsed.Milliseconds())
	r.hot.buckets[i] = int16(timeBucket(r.times[i]))
	r.inflight.buckets[i] = 0
}
