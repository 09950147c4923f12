package upstream

// RecordAttemptAccepted records that the request's current peer has accepted the attempt. If this was the trial request
// that a disabled peer gets after fail_timeout, its failures are cleared now rather than at Release, which for a long
// session may be hours away.
func (p *Pool) RecordAttemptAccepted(a *PickArgs, now int64) {
	if !a.usingBackups {
		p.shared.unansweredSince.Store(0)
	}
	if !p.shared.wasReached.Load() {
		p.shared.markReached()
	}
	if a.peerHadFailures {
		p.clearFailsIfRecovered(a, now)
	}
}

func (p *Pool) clearFailsIfRecovered(a *PickArgs, now int64) {
	a.peerHadFailures = false
	if a.pickedPeer == nil {
		return
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	r := a.pickedPeer.record
	r.failures.recordSuccess()
	if r.sticky != nil {
		r.sticky.failureRun = failureRun{}
	}
	if r.lastFailureAtSeconds < r.hotState.failPeriodStart {
		p.reenablePeer(a.pickedPeer, now)
	}
}

// IsDisabledByMaxFails reports whether the peer has reached max_fails and has not recovered since.
func (p *Peer) IsDisabledByMaxFails() bool {
	p.poolState.mu.Lock()
	defer p.poolState.mu.Unlock()
	return p.record.readCounters().Out
}

// ReenablePeer clears the failures of a peer that max_fails has disabled, and reports whether it was disabled.
func (u *Upstream) ReenablePeer(peer *Peer) bool {
	peer.poolState.mu.Lock()
	defer peer.poolState.mu.Unlock()
	if !peer.record.readCounters().Out {
		return false
	}
	u.Pool().reenablePeer(peer, u.now())
	return true
}

// ForgetFailures is for a node that has recovered from a fault of its own. It re-enables all peers, and keeps the attempts that are
// still stalled from disabling them again.
func (u *Upstream) ForgetFailures() {
	p := u.Pool()
	now := u.now()
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.recoveredAt = now
	if l := p.shared.load; l != nil {
		l.suspendedUntil = 0
	}
	for _, peer := range p.Peers() {
		if peer.record.hotState.fails > 0 && peer.record.counters != nil {
			p.reenablePeer(peer, now)
		}
	}
}

// reenablePeer clears a peer's max_fails count and wakes the first queued request, which Release would otherwise do.
// The upstream's lock is held.
func (p *Pool) reenablePeer(peer *Peer, now int64) {
	peer.record.invalidateLoad()
	p.clearFails(peer, now)
	peer.poolState.queue.notify(peer.poolState.queue.first)
}

// clearFails resets a peer's failure count. The upstream's lock is held.
func (p *Pool) clearFails(peer *Peer, now int64) {
	r := peer.record
	if r.hotState.fails >= peer.pickState.maxFails {
		p.beginSlowStart(peer, now, 0)
		r.hotState.fails = 0
		p.updateOutage(now)
	}
	r.hotState.fails = 0
	r.failures = nil
	r.counters.endDowntime(now)
}
