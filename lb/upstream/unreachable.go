package upstream

import (
	"net/http"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/config"
)

// A discovered peer that cannot be reached may have been replaced. Discovery is told so, and looks its name up again. That takes a moment,
// for which the requests that no other peer can take wait.

const (
	// unreachableReportInterval is the minimum time between two reports for one peer, or for the lack of any.
	unreachableReportInterval = int64(time.Second)
	// replacementWaitTime is how long after a working peer has become unreachable requests wait for another.
	replacementWaitTime = int64(time.Second)
	// maxReplacementWaiters limits those requests for one upstream.
	maxReplacementWaiters = 1024
)

// unreachableState is the part of sharedPoolState for the above. The upstream's lock guards it.
type unreachableState struct {
	report           func(netip.Addr) // may be nil
	nextNoPeerReport int64
	waitUntil        int64
	numWaiters       int
	poolChanged      chan struct{} // nil unless a request has waited since the last change
}

// unreachableHistory is the part of a peer's counters for the above.
type unreachableHistory struct {
	nextReportAt int64
	// numServedPlusOne is from the last time that the peer was unreachable, and 0 before that.
	numServedPlusOne uint64
}

// OnUnreachable sets the function that is called with the address of a discovered peer that cannot be reached, or with the zero address
// if a request finds no peer. It must not block or use the upstream.
func (t *Table) OnUnreachable(f func(config.UpstreamKey, netip.Addr)) { t.onUnreachable.Store(&f) }

// OnUnreachable is like Table.OnUnreachable for all peers of a pool that belongs to no Table, and of the pools that replace it.
func (p *Pool) OnUnreachable(f func(netip.Addr)) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.unreachable.report = f
}

func (u *Upstream) reportUnreachable(addr netip.Addr) {
	if report := u.table.onUnreachable.Load(); report != nil {
		(*report)(u.name, addr)
	}
}

// noteUnhealthy precedes the pool in which the given peers are unhealthy. They get no request that could fail. u.mu must be held.
func (u *Upstream) noteUnhealthy(isUnhealthy map[PeerID]bool) {
	pool := u.Pool()
	if !pool.needsDNS || len(isUnhealthy) == 0 {
		return
	}
	pool.shared.mu.Lock()
	defer pool.shared.mu.Unlock()
	for _, peer := range pool.Peers() {
		if !peer.isDiscovered || !isUnhealthy[peer.PeerID()] {
			continue
		}
		if peer.record.counters != nil { // otherwise the upstream has had no request
			peer.expectReplacement(u.now())
		}
		u.reportUnreachable(peer.Addr.AddrPort.Addr())
	}
}

// expectReplacement has requests wait if the peer is new, or has worked since the last call. The lock must be held.
func (p *Peer) expectReplacement(now int64) {
	c := p.record.counters
	numServedPlusOne := c.Outcomes.Attempts - c.Outcomes.Errors - c.Outcomes.Abandoned + 1
	if p.isDiscovered && numServedPlusOne != c.unreachable.numServedPlusOne {
		c.unreachable.numServedPlusOne = numServedPlusOne
		p.poolState.unreachable.waitUntil = now + replacementWaitTime
	}
}

// noteUnreachable follows each attempt that has failed or has not connected. The lock must be held.
func (p *Peer) noteUnreachable(o *AttemptOutcome) {
	s := p.poolState
	if !p.isDiscovered && s.unreachable.report == nil {
		return
	}
	cannotConnect := o.Failed && (o.Unreachable || o.Status == 0) // a stream session has no status
	hasTimedOut := o.Failed && o.Status == http.StatusGatewayTimeout
	hangs := o.Unreachable && o.ResponseTime >= slowConnectFailure // even if the client has given up first
	if !cannotConnect && !hasTimedOut && !hangs {
		return
	}
	if cannotConnect {
		p.expectReplacement(o.Now)
	}
	c := p.record.counters
	if o.Now < c.unreachable.nextReportAt {
		return
	}
	c.unreachable.nextReportAt = o.Now + unreachableReportInterval
	if s.unreachable.report != nil {
		s.unreachable.report(p.Addr.AddrPort.Addr())
	} else if s.owner != nil {
		s.owner.reportUnreachable(p.Addr.AddrPort.Addr())
	}
}

// noteNoPeer follows a pick that has found no peer. The lock must be held.
func (p *Pool) noteNoPeer(now int64) {
	s := p.shared
	if !p.needsDNS || s.owner == nil || now < s.unreachable.nextNoPeerReport {
		return
	}
	s.unreachable.nextNoPeerReport = now + unreachableReportInterval
	if !p.isFull(now) {
		s.owner.reportUnreachable(netip.Addr{})
	}
}

// ExpectsReplacement reports whether a request that p cannot serve should call AwaitReplacement at time now.
func (p *Pool) ExpectsReplacement(now int64) bool {
	if !p.needsDNS {
		return false
	}
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	return now < p.shared.unreachable.waitUntil && p.shared.unreachable.numWaiters < maxReplacementWaiters
}

// AwaitReplacement reports whether another pool replaces p in time, and before done is closed.
func (p *Pool) AwaitReplacement(now int64, done <-chan struct{}) bool {
	changed, until := p.beginReplacementWait()
	defer p.endReplacementWait()
	if p.shared.owner.Pool() != p {
		return true
	}
	timer := time.NewTimer(time.Duration(until - now))
	defer timer.Stop()
	select {
	case <-changed:
		return true
	case <-timer.C:
	case <-done:
	}
	return false
}

func (p *Pool) beginReplacementWait() (changed <-chan struct{}, until int64) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	s := &p.shared.unreachable
	s.numWaiters++
	if s.poolChanged == nil {
		s.poolChanged = make(chan struct{})
	}
	return s.poolChanged, s.waitUntil
}

func (p *Pool) endReplacementWait() {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.unreachable.numWaiters--
}

// wakeWaiters follows the activation of p.
func (p *Pool) wakeWaiters() {
	p.wakeQueue()
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	if s := &p.shared.unreachable; s.poolChanged != nil {
		close(s.poolChanged)
		s.poolChanged = nil
	}
}
