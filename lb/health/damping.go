package health

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/lb/upstream"
)

const (
	// Bounds of the hold-down, the time for which flap damping keeps a peer out of service.
	minHoldDown = time.Second
	maxHoldDown = 30 * time.Second
	// stableUptimeToHoldDownRatio is how long a peer must stay up to count as stable, as a multiple of its last hold-down
	// (time kept out of service), or of minHoldDown if it had none. Flap damping thus costs less than a tenth of the
	// peer's uptime.
	stableUptimeToHoldDownRatio = 10
)

// flapDamping tracks a peer that repeatedly goes down soon after recovering. The zero value describes a stable peer.
type flapDamping struct {
	recoveredAt time.Time     // when the peer last recovered; zero if it was never down
	holdDown    time.Duration // how long the peer is kept out of service after its last failure, or 0
	holdDownEnd time.Time
}

// afterFailure returns the damping state after the cluster marks the peer down. A stable peer may return as soon as its
// checks pass. A flapping peer is kept out of service, twice as long each time. It has no side effects.
func (s flapDamping) afterFailure(now time.Time) flapDamping {
	if s.recoveredAt.IsZero() || now.Sub(s.recoveredAt) >= stableUptimeToHoldDownRatio*max(s.holdDown, minHoldDown) {
		return flapDamping{}
	}
	s.holdDown = retry.Backoff{Min: minHoldDown, Max: maxHoldDown}.Next(s.holdDown)
	s.holdDownEnd = now.Add(s.holdDown)
	return s
}

// isHeldDown reports whether the peer must still be kept out of service.
func (s flapDamping) isHeldDown(now time.Time) bool { return now.Before(s.holdDownEnd) }

// isCheckedBySeveralNodes reports whether several nodes share the checking of a peer.
func (c *Checker) isCheckedBySeveralNodes(s *checkedPeer) bool {
	return !c.nodes.isStandalone() && !s.checkedUpstream.hasNodeLocalChecks()
}

// updateDamping records that the cluster marked a peer down or up. Each node does this independently: all see the same
// transitions, at slightly different times.
func (c *Checker) updateDamping(s *checkedPeer, before CheckStatus, now time.Time) {
	switch {
	case !c.isCheckedBySeveralNodes(s):
		s.damping = flapDamping{}
	case before == StatusDown:
		s.damping.recoveredAt = now
		s.damping.holdDownEnd = time.Time{}
	case s.clusterStatus == StatusDown:
		was := s.damping
		s.damping = was.afterFailure(now)
		if s.damping.holdDown == 0 && len(c.heldDownPeers) == 0 {
			return
		}
		if s.checkedUpstream.fewerThanHalfPeersUp() {
			s.damping = flapDamping{}
			c.endFlapDamping(s.checkedUpstream)
		} else if s.damping.holdDown > 0 {
			if !slices.Contains(c.heldDownPeers, s) {
				c.heldDownPeers = append(c.heldDownPeers, s)
			}
			c.wakeLoop() // wake the scheduler to reset its timer, so that flap damping releases the peer on time
			c.logHoldDown(s, now.Sub(was.recoveredAt))
		}
	}
}

// fewerThanHalfPeersUp reports whether fewer than half of the enabled peers are up. Flap damping is then lifted,
// because every peer is needed.
func (g *checkedUpstream) fewerThanHalfPeersUp() bool {
	enabled, up := 0, 0
	for _, p := range g.upstream.Pool().Peers() {
		s := g.peers[p.PeerID()]
		if s == nil || !p.IsAdminUp() {
			continue
		}
		enabled++
		if s.clusterStatus != StatusDown && s.health != upstream.HealthChecking {
			up++
		}
	}
	return 2*up < enabled
}

// endFlapDamping ends flap damping for all peers of an upstream, so that they may return to service. Checker.run updates
// their health shortly afterwards.
func (c *Checker) endFlapDamping(g *checkedUpstream) {
	for _, s := range c.heldDownPeers {
		if s.checkedUpstream == g {
			s.damping = flapDamping{}
			c.wakeLoop()
		}
	}
}

// endFlapDampingIfFewPeersUp ends flap damping in upstreams where fewer than half of the enabled peers are up, for example
// after an admin state change.
func (c *Checker) endFlapDampingIfFewPeersUp() {
	for _, s := range c.heldDownPeers {
		if s.damping.holdDown > 0 && s.checkedUpstream.fewerThanHalfPeersUp() {
			c.endFlapDamping(s.checkedUpstream)
		}
	}
}

// expireHoldDowns recomputes the health of peers that flap damping no longer keeps out of service, and returns the time
// until the next such hold-down ends. c.mu must be held.
func (c *Checker) expireHoldDowns(now time.Time) time.Duration {
	wait := forever
	var expired []*checkedPeer
	c.heldDownPeers = slices.DeleteFunc(c.heldDownPeers, func(s *checkedPeer) bool {
		if s.damping.isHeldDown(now) {
			wait = min(wait, s.damping.holdDownEnd.Sub(now))
			return false
		}
		expired = append(expired, s)
		return true
	})
	var changes healthUpdates
	for _, s := range expired {
		c.reevaluateHealth(s, &changes)
	}
	changes.apply()
	return wait
}

// logHoldDown logs that flap damping holds a peer down. up is how long the peer was healthy before it failed again.
func (c *Checker) logHoldDown(s *checkedPeer, up time.Duration) {
	c.opts.Log.Logf(errorlog.Warn, 0, "flap damping keeps peer down for %s because it failed again %s after recovering, peer %s in upstream %q",
		s.damping.holdDown, up.Round(time.Millisecond), s.id.Addr, s.id.Upstream)
}
