package health

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/upstream"
)

// isDisabledByMaxFails reports whether max_fails has disabled the peer on this node.
func (s *checkedPeer) isDisabledByMaxFails() bool {
	return s.peer.IsDisabledByMaxFails() || slices.ContainsFunc(s.duplicatePeers, (*upstream.Peer).IsDisabledByMaxFails)
}

// probeDisabledPeer immediately probes a peer that max_fails has disabled. This node does so even if other nodes are
// assigned to the peer, because max_fails reflects this node's own network path. It needs no rate limit of its own:
// each call follows a failed request. c.mu must be held.
func (c *Checker) probeDisabledPeer(s *checkedPeer, now time.Time) {
	s.becomeTemporaryProber()
	for _, t := range s.probeTasks {
		t.passedSinceMaxFails = false
		t.rerunWhenProbeEnds = t.isRunning
		if !t.isRunning { // a running probe may have started before the failed request, so repeat it when it ends
			c.unscheduleProbe(t)
			c.scheduleProbe(t, now)
		}
	}
}

// passesAllChecks reports whether every check has passed since max_fails disabled the peer, and has reached its
// `passes` threshold.
func (s *checkedPeer) passesAllChecks() bool {
	return !slices.ContainsFunc(s.probeTasks, func(t *probeTask) bool { return !t.passedSinceMaxFails || t.statusTracker.status != StatusUp })
}

// reenablePeer puts a peer that max_fails disabled back in service without waiting for fail_timeout. c.mu is held.
func (c *Checker) reenablePeer(s *checkedPeer) {
	enabled := s.checkedUpstream.upstream.ReenablePeer(s.peer)
	for _, dup := range s.duplicatePeers {
		enabled = s.checkedUpstream.upstream.ReenablePeer(dup) || enabled
	}
	if enabled {
		c.opts.Log.Logf(errorlog.Notice, 0, "upstream server re-enabled after passing a health check, peer %s in upstream %q", s.id.Addr, s.id.Upstream)
	}
}
