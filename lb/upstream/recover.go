package upstream

// Confirm records that the peer picked with a has accepted the attempt. If that was the trial after fail_timeout, the peer's
// failures are cleared now rather than at Release, which for a long session may be hours away.
func (p *Pool) Confirm(a *PickArgs, now int64) {
	if a.hadFailures {
		p.confirm(a, now)
	}
}

func (p *Pool) confirm(a *PickArgs, now int64) {
	a.hadFailures = false
	if a.peer == nil {
		return
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	if r := a.peer.record; r.accessed < r.hot.checked {
		p.enable(a.peer, now)
	}
}

// Disabled reports whether the peer has reached max_fails and has not recovered since.
func (p *Peer) Disabled() bool {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	return p.record.counters.Out
}

// Reinstate clears the failures of a peer that max_fails has disabled, and reports whether it was disabled.
func (u *Upstream) Reinstate(peer *Peer) bool {
	peer.shared.mu.Lock()
	defer peer.shared.mu.Unlock()
	if !peer.record.counters.Out {
		return false
	}
	u.Pool().enable(peer, u.now())
	return true
}

// enable clears the failures of a peer outside of Release. The upstream's lock is held.
func (p *Pool) enable(peer *Peer, now int64) {
	peer.record.invalidateLoad()
	p.clearFails(peer, now)
	peer.shared.queue.notify(peer.shared.queue.first)
}

// clearFails resets a peer's failure count. The upstream's lock is held.
func (p *Pool) clearFails(peer *Peer, now int64) {
	r := peer.record
	if r.hot.fails >= peer.slot.failLimit {
		p.beginSlowStart(peer, now)
	}
	r.hot.fails = 0
	r.counters.endDowntime(now)
}
