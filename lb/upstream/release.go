package upstream

import (
	"time"

	"github.com/weir-lb/weir/config"
)

// Release gives the peer picked with a back and says what the attempt came to.
// It reports whether this failure has shut the peer out, which the caller logs
// as "upstream server temporarily disabled"; failures of further requests that
// were under way at the same time are not reported again. Without a picked
// peer it does nothing.
func (p *Pool) Release(a *PickArgs, o Outcome) (disabled bool) {
	peer := a.peer
	if peer == nil {
		return false
	}
	a.peer = nil
	r := peer.record
	peer.shared.mu.Lock()
	defer peer.shared.mu.Unlock()
	r.moved()
	if a.counted {
		a.counted = false
		r.inflight.end(o.ResponseTime, o.Now)
	}
	r.count(o)
	r.sample(&p.how, o)
	r.hot.conns--
	peer.shared.queue.call(peer.shared.queue.first)
	if r.hot.conns == 0 && r.retired.Load() {
		peer.shared.zombies--
	}
	if o.Failed {
		disabled = !p.single && peer.fail(o.Now)
		peer.suspect(o.Now, disabled)
		return disabled
	}
	if p.single || r.accessed < r.hot.checked {
		p.clearFails(peer, o.Now)
	}
	return false
}

// fail accounts a failure at time t and reports whether it shuts the peer out.
func (p *Peer) fail(t int64) bool {
	s, h, r := p.slot, p.slot.hot, p.record
	now := t / int64(time.Second)
	// A checked newer than the last failure is a period opened by a pick:
	// the one live request of this fail_timeout has failed too.
	probe := r.accessed < h.checked
	h.fails = min(h.fails+1, noLimit-1)
	r.accessed, h.checked = now, now
	if s.failLimit == noLimit {
		return false
	}
	r.turn.effective = max(0, r.turn.effective-s.weight/s.failLimit)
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

// count adds the outcome to the counters of the status.
func (r *peerRecord) count(o Outcome) {
	c := &r.counters
	c.Responses.add(o.Status)
	if o.HeaderTime >= 0 {
		c.Latencies[latencyClass(o.ResponseTime)]++
		c.Latency += o.ResponseTime
	}
	if o.Connect > 0 {
		c.Connect = average(c.Connect, o.Connect.Milliseconds())
	}
	if o.FirstByte > 0 {
		c.FirstByte = average(c.FirstByte, o.FirstByte.Milliseconds())
	}
	c.Sent += uint64(max(0, o.Sent))
	c.Received += uint64(max(0, o.Received))
	if o.Failed {
		c.Failures++
	}
}

// responses counts attempts by their status; 0 stands for none. A peer gives few different ones, so that they are looked
// through, and the first of them need no memory of their own.
type responses struct {
	Few  [4]statusCount
	More []statusCount
}

type statusCount struct {
	Status int
	N      uint64
}

func (r *responses) add(status int) {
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

func (r *responses) byStatus() map[int]uint64 {
	all := map[int]uint64{}
	for _, c := range append(r.Few[:], r.More...) {
		if c.N > 0 {
			all[c.Status] = c.N
		}
	}
	return all
}

// returned closes the period in which the peer was shut out.
func (c *counters) returned(t int64) {
	if c.Out {
		c.Out = false
		c.Downtime += t - c.Downstart
	}
}

// sample adds the times of a successful attempt to the averages. Others are
// left out lest a peer that fails fast look fast.
func (r *peerRecord) sample(m *config.Method, o Outcome) {
	if o.Failed || o.Next || o.HeaderTime < 0 {
		return
	}
	r.learn(config.TimeLastByte, o.ResponseTime)
	if m.Inflight && m.Time != config.TimeLastByte {
		return // HeaderReceived did it
	}
	r.learn(config.TimeHeader, o.HeaderTime)
}

// HeaderReceived says, before Release, that the header of the reply has come,
// took after the begin of the attempt. Only least_time header inflight makes
// use of it; for every other method it costs nothing.
func (p *Pool) HeaderReceived(a *PickArgs, took time.Duration, now int64) {
	if !p.how.Inflight || p.how.Time == config.TimeLastByte || a.peer == nil {
		return
	}
	r := a.peer.record
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	r.moved()
	r.learn(config.TimeHeader, took)
	if a.counted {
		a.counted = false
		r.inflight.end(took, now)
	}
}

// average moves an average of milliseconds by a twentieth towards v; the first
// value is taken as it is. 0 stands for no value yet, as in nginx.
func average(avg, v int64) int64 {
	if avg == 0 {
		return v
	}
	return int64(0.5 + float64(float64(v)*0.05) + float64(float64(avg)*0.95))
}

// learn lets a time flow into the average of m.
func (r *peerRecord) learn(m config.TimeKind, took time.Duration) {
	i := measured(m)
	r.times[i] = average(r.times[i], took.Milliseconds())
	r.hot.steps[i] = int16(cluster(r.times[i]))
	r.inflight.steps[i] = 0
}
