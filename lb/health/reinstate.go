package health

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/upstream"
)

// isDisabled reports whether max_fails has disabled the peer on this node.
func (s *checkedPeer) isDisabled() bool {
	return s.peer.Disabled() || slices.ContainsFunc(s.duplicates, (*upstream.Peer).Disabled)
}

// recheck probes a disabled peer at once. This node does so even if others are assigned to the peer, because max_fails is about
// the path from here. It needs no rate limit of its own: each call follows a failed request. c.mu is held.
func (c *Checker) recheck(s *checkedPeer, now time.Time) {
	s.startExtraChecks()
	for _, t := range s.targets {
		t.passedSinceDisabled = false
		if t.repeat = t.busy; !t.busy { // a running probe may be older than the failure
			c.unschedule(t)
			c.schedule(t, now)
		}
	}
}

// passesAll reports whether every check has passed since the peer was disabled, and none is still counting up to `passes`.
func (s *checkedPeer) passesAll() bool {
	return !slices.ContainsFunc(s.targets, func(t *probeTask) bool { return !t.passedSinceDisabled || t.tally.status != StatusUp })
}

// reinstate enables a disabled peer without waiting for fail_timeout. c.mu is held.
func (c *Checker) reinstate(s *checkedPeer) {
	enabled := s.group.upstream.Reinstate(s.peer)
	for _, dup := range s.duplicates {
		enabled = s.group.upstream.Reinstate(dup) || enabled
	}
	if enabled {
		c.o.Log.Logf(errorlog.Notice, 0, "upstream server enabled again after a health check, peer %s in upstream %q", s.id.Addr, s.id.Upstream)
	}
}
