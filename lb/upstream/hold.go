package upstream

import (
	"net/http"
	"time"

	"github.com/weir-lb/weir/config"
)

// With sticky_hold, a request waits for its own server while that is full, or while a health check decides about it. A request that
// another server answers is a detour, which does not move the client. Only a server that has lost its clients gives them up: one that
// is removed, down, unhealthy or ejected, or that keeps failing.

// minFailuresInRun is how many attempts must fail in a row before a peer counts as one that keeps failing.
const minFailuresInRun = 3

// SetHold applies sticky_hold to a request, after Pool.BindSticky. mayWait is false for a dry run.
func (a *PickArgs) SetHold(hold config.StickyHold, mayWait bool) {
	if !a.hasStickyServer() {
		return
	}
	a.hold = hold
	if mayWait && hold.Time > 0 {
		a.heldUntil = a.Now + min(int64(hold.Time), timeNever-max(a.Now, 0))
	}
}

// MayBeHeld reports whether Pick may have failed only because the request waits for its own server, which it does in WaitForPeer.
func (a *PickArgs) MayBeHeld() bool { return a.heldUntil != 0 }

// isHeld reports whether the request accepts only b, its own backend, for now. The lock must be held.
func (b *stickyBackend) isHeld(a *PickArgs) bool {
	if a.Now >= a.heldUntil {
		return false
	}
	for _, i := range b.indexes() {
		if b.mayTry(a, i) && b.group.peers[i].keepsClient(a) {
			return true
		}
	}
	return false
}

// mustWaitForStickyServer reports whether the request is held, and its server cannot take it now. The lock must be held.
func (p *Pool) mustWaitForStickyServer(a *PickArgs) bool {
	b := p.findStickyBackend(a)
	return b.availableIndex(a, a.Now/int64(time.Second)) < 0 && b.isHeld(a)
}

// IsDetour reports whether the client stays bound to its own server although another one has answered the request. p is the active pool.
func (p *Pool) IsDetour(a *PickArgs) bool {
	if !a.hold.On || a.lastPeer == nil || a.IsStickyTo(a.lastPeer) {
		return false
	}
	b := p.findStickyBackend(a)
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	for _, i := range b.indexes() {
		if b.group.peers[i].keepsClient(a) {
			return true
		}
	}
	return false
}

// keepsClient reports whether the client of a request stays bound to p. The lock must be held.
func (p *Peer) keepsClient(a *PickArgs) bool {
	if !p.mayHaveSessions() {
		return false
	}
	// A server that only rejects some requests may work for this client, so others' failures do not move it.
	return !p.keepsFailing(a.hold.Time) || !(a.hasFailedAtStickyServer || p.record.sticky.failureRun.isUnresponsive)
}

// mayHaveSessions reports whether p serves its sticky clients, or will do so once it has passed its first check.
func (p *Peer) mayHaveSessions() bool {
	return p.admissionPolicy != admitNone || ComputeState(p.stateInputs) == StateChecking
}

// keepsFailing reports whether all attempts at p have failed for the time of sticky_hold. If that is 0, fail_timeout takes its place,
// and max_fails=0 means never. The lock must be held.
func (p *Peer) keepsFailing(limit time.Duration) bool {
	r := p.record.sticky
	if r == nil || r.failureRun.count < minFailuresInRun {
		return false
	}
	if limit == 0 {
		if p.pickState.maxFails == noLimit {
			return false
		}
		limit = time.Duration(p.pickState.failTimeoutSeconds) * time.Second
	}
	return r.failureRun.lastAt-r.failureRun.firstAt >= int64(limit)
}

// isRecheckedBy reports whether the request goes to p, its own server, despite max_fails. Without health checks, nothing else would find
// out before fail_timeout that the server works. The lock must be held.
func (p *Peer) isRecheckedBy(a *PickArgs) bool {
	return a.hold.On && p.poolState.peerChecker.Check == nil && p.admissionPolicy != admitNone && p.keepsClient(a)
}

// recordStickyFailure follows each failed attempt in a sticky upstream. The lock must be held.
func (a *PickArgs) recordStickyFailure(peer *Peer, o *AttemptOutcome) {
	run := &peer.record.stickyRecord().failureRun
	if run.count == 0 {
		run.firstAt = o.Now
	}
	run.count++
	run.lastAt = o.Now
	run.isUnresponsive = o.Unreachable || o.Status == http.StatusGatewayTimeout
	if !a.hold.On || a.hasFailedAtStickyServer || !a.IsStickyTo(peer) {
		return
	}
	a.hasFailedAtStickyServer = true
	isRechecked := peer.poolState.peerChecker.Check != nil && peer.record.hotState.fails >= peer.pickState.maxFails
	if o.Unreachable && isRechecked && o.Now < a.heldUntil { // nothing was sent, so the request can wait for the check like any other
		a.forgetAttemptAt(peer)
	}
}

// forgetAttemptAt lets the request pick a peer once more.
func (a *PickArgs) forgetAttemptAt(peer *Peer) {
	if peer.Backup != a.usingBackups {
		a.triedStickyBackupPlusOne = 0
		return
	}
	if i := int(a.pool.group(peer.Backup).indexOf(peer.record)); i >= 0 && a.triedPeers.has(i) {
		a.triedPeers.remove(i)
	}
}
