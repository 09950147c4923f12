package upstream

import (
	"time"

	"github.com/weir-lb/weir/internal/stickymiss"
	"github.com/weir-lb/weir/lb/sticky"
)

// stickyMisses counts an upstream's sticky requests that did not get their server. The upstream's lock guards it.
type stickyMisses struct {
	requests [stickymiss.NumCauses]uint64
	lastAt   [stickymiss.NumCauses]int64
	// removedIDs holds the plaintext sticky IDs of recently removed peers, to tell them from values that never named a server.
	removedIDs map[string]bool
}

// maxRemovedStickyIDs limits stickyMisses.removedIDs.
const maxRemovedStickyIDs = 1000

// misses returns the upstream's counts, which only sticky upstreams need. The lock must be held.
func (s *sharedPoolState) misses() *stickyMisses {
	if s.stickyMisses == nil {
		s.stickyMisses = &stickyMisses{removedIDs: map[string]bool{}}
		for cause := range stickymiss.NumCauses {
			s.stickyMisses.lastAt[cause] = timeUnset
		}
	}
	return s.stickyMisses
}

// rememberStickyIDs records the sticky IDs of removed peers. The lock must be held.
func (p *Pool) rememberStickyIDs(removed []*Peer) {
	if !p.IsSticky() {
		return
	}
	for _, peer := range removed {
		ids := p.shared.misses().removedIDs
		if len(ids) >= maxRemovedStickyIDs {
			clear(ids)
		}
		ids[peer.StickyID] = true
	}
}

// CountStickyMiss counts a request that does not get its server, at time a.Now. Only a request's first cause is counted.
func (p *Pool) CountStickyMiss(a *PickArgs, cause stickymiss.Cause) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.countStickyMiss(a, cause)
}

func (p *Pool) countStickyMiss(a *PickArgs, cause stickymiss.Cause) {
	if a.countedStickyMiss {
		return
	}
	a.countedStickyMiss = true
	a.stickyMissCause = cause
	misses := p.shared.misses()
	misses.requests[cause]++
	misses.lastAt[cause] = a.Now
}

// countUnavailableStickyPeer counts a request that gets another peer than the one it is bound to, or none. The lock must be held.
func (p *Pool) countUnavailableStickyPeer(a *PickArgs) {
	hasLostNothing := a.hold.On && a.hasLeftStickyServer // its server has answered, and keeps the client
	if a.hasStickyServer() && !hasLostNothing {
		p.countStickyMiss(a, p.whyStickyPeerIsUnavailable(a))
	}
}

func (p *Pool) whyStickyPeerIsUnavailable(a *PickArgs) stickymiss.Cause {
	g := p.primary
	i := g.stickyPeerIndex(a)
	if i < 0 && p.backup != nil {
		g = p.backup
		i = g.stickyPeerIndex(a)
	}
	if i < 0 {
		if a.StickyServerID != 0 || p.shared.misses().removedIDs[string(a.PlainStickyID)] {
			return stickymiss.Removed
		}
		return stickymiss.Invalid
	}
	if other := g.otherAddrIndex(i); other >= 0 && ComputeState(g.peers[i].stateInputs) == StateDown {
		i = other // the backend is down only if both of its addresses are
	}
	switch peer := &g.peers[i]; {
	case ComputeState(peer.stateInputs) == StateDown:
		return stickymiss.Down
	case peer.admissionPolicy == admitNone:
		return stickymiss.Unhealthy
	case peer.Backup && p.sticky.SkipsBackups && !a.usingBackups:
		return stickymiss.Backup
	case peer.pickState.hotState.activeConns >= peer.maxConns || peer.record.shared.seemsFull():
		return stickymiss.MaxConns
	}
	return stickymiss.Failed
}

// whyStickyIDIsIgnored returns the cause for a sticky ID that BindSticky could not resolve.
func (p *Pool) whyStickyIDIsIgnored(t *sticky.State, value []byte) stickymiss.Cause {
	switch reason, _ := t.Rejection(); {
	case p.sticky.Kind == sticky.Learn:
		return stickymiss.UnknownSession
	case reason == sticky.RejectExpired:
		return stickymiss.Expired
	case stickyPeers{p}.HasPlainID(value):
		return stickymiss.Unencrypted
	}
	return stickymiss.Invalid
}

// StickyMisses returns the count of each cause that has occurred.
func (p *Pool) StickyMisses(now int64) (list []stickymiss.Count) {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	misses := p.shared.stickyMisses
	if misses == nil {
		return nil
	}
	for cause := range stickymiss.NumCauses {
		if n := misses.requests[cause]; n > 0 {
			list = append(list, stickymiss.Count{Cause: cause, Requests: n, Age: time.Duration(now - misses.lastAt[cause])})
		}
	}
	return list
}
