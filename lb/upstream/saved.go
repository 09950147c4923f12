package upstream

import (
	"slices"
	"time"
)

// Saved is the state of an upstream that is handed to the new process during an upgrade. Times are Unix nanoseconds,
// with 0 for never.
type Saved struct {
	Overflows         uint64
	Followed, Rebound uint64 // these and Refused are as in StickyStatus
	Refused           []uint64
	Peers             []SavedPeer
}

// SavedPeer is the saved state of one peer.
type SavedPeer struct {
	Line, Addr, Route string // together with Nth, the peer's identity
	Nth               int
	Fails             int32 // failures in the current period, which began at Checked
	Checked, Accessed int64
	Usable            int64 // start of slow start
	Times             [2]int64
	Counters          counters
}

// Save returns the state for the new process. epoch is the Unix time, in nanoseconds, at which this process's clock
// read 0.
func (u *Upstream) Save(epoch int64) Saved {
	p := u.Pool()
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	sticky := p.shared.sticky.status()
	saved := Saved{Overflows: p.shared.queue.overflows, Followed: sticky.Followed, Rebound: sticky.Rebound, Refused: sticky.Refused[:]}
	for _, r := range p.records() {
		known := SavedPeer{
			Line: r.identity.line, Addr: r.identity.addr, Route: r.identity.route, Nth: r.identity.nth,
			Fails: r.hot.fails, Checked: r.hot.checked, Accessed: r.accessed, Usable: r.slowStartAt, Times: r.times, Counters: r.counters,
		}
		known.Counters.Responses.More = slices.Clone(known.Counters.Responses.More) // active requests keep updating the original
		known.shiftTimes(longAgo, 0, epoch)
		saved.Peers = append(saved.Peers, known)
	}
	return saved
}

// shiftTimes adds by to all times, except that never is replaced with instead.
func (k *SavedPeer) shiftTimes(never, instead, by int64) {
	move := func(t *int64, by int64) {
		if *t == never {
			*t = instead
		} else {
			*t += by
		}
	}
	move(&k.Usable, by)
	move(&k.Counters.Downstart, by)
	move(&k.Counters.Selected, by)
	move(&k.Checked, by/int64(time.Second))
	move(&k.Accessed, by/int64(time.Second))
}

// Load restores the peers' state from the old process. Peers not in saved are unchanged. epoch is as for Save.
func (u *Upstream) Load(saved Saved, epoch int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	p := u.Pool()
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.queue.overflows += saved.Overflows
	p.shared.sticky.followed.Add(saved.Followed)
	p.shared.sticky.rebound.Add(saved.Rebound)
	for i := range min(len(saved.Refused), len(p.shared.sticky.refused)) {
		p.shared.sticky.refused[i].Add(saved.Refused[i])
	}
	now := p.index()
	for i := range saved.Peers {
		k := &saved.Peers[i]
		r := now[peerIdentity{line: k.Line, addr: k.Addr, route: k.Route, nth: k.Nth}]
		if r == nil {
			continue
		}
		k.shiftTimes(0, longAgo, -epoch)
		r.hot.fails, r.hot.checked, r.accessed, r.slowStartAt, r.counters = k.Fails, k.Checked, k.Accessed, k.Usable, k.Counters
		for i, ms := range k.Times {
			r.times[i], r.hot.buckets[i] = ms, int16(timeBucket(ms))
		}
		r.invalidateLoad()
	}
	p.shared.nextRampUp = 0 // some peers may be in slow start
}
