package upstream

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/stickymiss"
	"github.com/weir-lb/weir/lb/outcome"
)

// SavedUpstream is the state of an upstream that is handed to the new process during a binary upgrade. Timestamps are
// Unix nanoseconds (seconds in SavedPeer.Checked and Accessed), with 0 for never.
type SavedUpstream struct {
	Overflows         uint64
	Followed, Rebound uint64 // attempts of sticky requests that went to their sticky peer (Followed) and to another peer (Rebound)
	Refused           []uint64
	StickyMisses      []uint64 // by stickymiss.Cause; those that the old process counts afterwards are lost
	Peers             []SavedPeer

	WithSession, WithoutSession uint64 // see stickymiss.Requests
}

// SavedPeer is the saved state of one peer.
type SavedPeer struct {
	Line, Addr, Route string // these and Nth identify the peer; Nth distinguishes identical server lines
	Nth               int
	Fails             int32 // failures in the current fail_timeout period, which began at SavedPeer.Checked
	Checked, Accessed int64
	Usable            int64 // when the peer's slow start began
	Times             [2]int64
	Counters          peerCounters
}

// Save returns the state for the new process. epoch is the Unix time, in nanoseconds, at which this process's clock
// read 0.
func (u *Upstream) Save(epoch int64) SavedUpstream {
	p := u.Pool()
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	counts := p.shared.stickyCounts.status()
	saved := SavedUpstream{
		Overflows: p.shared.queue.numRejectedWhenFull,
		Followed:  counts.SentToBoundPeer,
		Rebound:   counts.SentToOtherPeer,
		Refused:   counts.RejectedIDs[:],

		WithSession:    p.shared.stickyCounts.withSession.Load(),
		WithoutSession: p.shared.stickyCounts.withoutSession.Load(),
	}
	if misses := p.shared.stickyMisses; misses != nil {
		saved.StickyMisses = slices.Clone(misses.requests[:])
	}
	for _, r := range p.records() {
		known := SavedPeer{
			Line:     r.identity.serverLine,
			Addr:     r.identity.addr,
			Route:    r.identity.route,
			Nth:      r.identity.duplicateIndex,
			Fails:    r.hotState.fails,
			Checked:  r.hotState.failPeriodStart,
			Accessed: r.lastFailureAtSeconds,
			Usable:   r.slowStartBeganAt,
			Times:    r.avgLatenciesMillis,
			Counters: *r.readCounters(),
		}
		known.Counters.Responses.More = slices.Clone(known.Counters.Responses.More) // copy the slice, because active requests keep updating the original
		known.Counters.Latencies = new(known.Counters.Outcomes.Latencies)
		known.Counters.Latency = known.Counters.Outcomes.TotalLatency()
		known.shiftTimes(timeUnset, 0, epoch)
		saved.Peers = append(saved.Peers, known)
	}
	return saved
}

// shiftTimes converts k's timestamps to another clock by adding by, in nanoseconds. A timestamp equal to never, the
// source clock's "unset" value, becomes replacement instead.
func (k *SavedPeer) shiftTimes(never, replacement, by int64) {
	move := func(t *int64, by int64) {
		if *t == never {
			*t = replacement
		} else {
			*t += by
		}
	}
	move(&k.Usable, by)
	move(&k.Counters.Downstart, by)
	move(&k.Counters.Selected, by)
	if k.Counters.Released != 0 {
		k.Counters.Released += by
	}
	move(&k.Checked, by/int64(time.Second))
	move(&k.Accessed, by/int64(time.Second))
}

// deriveOutcomes fills Outcomes from the other counters, unless the old process has sent it.
//
// COMPAT(0.3.0): that release counts only by status.
func (c *peerCounters) deriveOutcomes() {
	if c.Outcomes.Attempts > 0 || c.Latencies == nil {
		return
	}
	c.Outcomes.SetLatencies(*c.Latencies, c.Latency)
	for status, n := range c.Responses.byStatus() {
		c.Outcomes.Attempts += n
		if outcome.Classify(outcome.Attempt{Status: status}).IsError() {
			c.Outcomes.Errors += n
		}
	}
	c.Outcomes.Errors = max(c.Outcomes.Errors, c.Failures) // a stream session has no status
}

// Load restores the peers' state from the old process. Peers not in saved are unchanged. epoch is as for Save.
func (u *Upstream) Load(saved SavedUpstream, epoch int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	p := u.Pool()
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.queue.numRejectedWhenFull += saved.Overflows
	p.shared.stickyCounts.sentToBoundPeer.Add(saved.Followed)
	p.shared.stickyCounts.sentToOtherPeer.Add(saved.Rebound)
	p.shared.stickyCounts.withSession.Add(saved.WithSession)
	p.shared.stickyCounts.withoutSession.Add(saved.WithoutSession)
	for i := range min(len(saved.Refused), len(p.shared.stickyCounts.rejectedIDs)) {
		p.shared.stickyCounts.rejectedIDs[i].Add(saved.Refused[i])
	}
	for cause := range min(len(saved.StickyMisses), int(stickymiss.NumCauses)) {
		p.shared.misses().requests[cause] += saved.StickyMisses[cause]
	}
	now := p.recordsByIdentity()
	for i := range saved.Peers {
		k := &saved.Peers[i]
		r := now[peerIdentity{serverLine: k.Line, addr: k.Addr, route: k.Route, duplicateIndex: k.Nth}]
		if r == nil {
			continue
		}
		k.shiftTimes(0, timeUnset, -epoch)
		r.hotState.fails = k.Fails
		r.hotState.failPeriodStart = k.Checked
		r.lastFailureAtSeconds = k.Accessed
		r.slowStartBeganAt = k.Usable
		if r.counters != nil || !k.Counters.isEmpty() {
			r.counters = new(k.Counters)
			r.counters.deriveOutcomes()
			r.counters.reportedOutcomes = r.counters.Outcomes
			p.shared.wasUsed = true
		}
		if k.Counters.Received > 0 {
			p.shared.markReached()
		}
		for i, ms := range k.Times {
			r.avgLatenciesMillis[i] = ms
			r.hotState.roundedAvgLatencies[i] = int16(roundLatencyToBucket(ms))
		}
		r.invalidateLoad()
	}
	u.markPossiblyDegraded()
	p.shared.nextSlowStartStep = 0 // update the weights at the next pick, since restored peers may be in slow start
}
