package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/upstream"
)

const (
	// The first and the longest hold-down time.
	minHoldDown = time.Second
	maxHoldDown = 30 * time.Second
	// stableFactor is how many hold-down times (the last one, or the minimum) a peer must stay up to count as stable.
	// Damping thus costs less than a tenth of the peer's uptime.
	stableFactor = 10
)

// flapDamping tracks a peer that repeatedly goes down soon after recovering. The zero value describes a stable peer.
type flapDamping struct {
	recoveredAt time.Time     // last recovery; zero if it was never down
	holdDown    time.Duration // hold-down time after its last failure, or 0
	until       time.Time     // end of the last hold-down
}

// afterFailure returns the state after the cluster marks the peer down. A stable peer may return as soon as its checks
// pass. A flapping peer is held down, twice as long each time. It has no side effects.
func (s flapDamping) afterFailure(now time.Time) flapDamping {
	if s.recoveredAt.IsZero() || now.Sub(s.recoveredAt) >= stableFactor*max(s.holdDown, minHoldDown) {
		return flapDamping{}
	}
	s.holdDown = min(max(2*s.holdDown, minHoldDown), maxHoldDown)
	s.until = now.Add(s.holdDown)
	return s
}

// isHeldDown reports whether the peer must still be kept out of service.
func (s flapDamping) isHeldDown(now time.Time) bool { return now.Before(s.until) }

// isShared reports whether several nodes share the checking of a peer.
func (c *Checker) isShared(s *checkedPeer) bool { return !c.nodes.isStandalone() && !s.group.isLocal() }

// updateDamping records that the cluster marked a peer down or up. Each node does this independently: all see the same
// transitions, at slightly different times.
func (c *Checker) updateDamping(s *checkedPeer, before Status, now time.Time) {
	switch {
	case !c.isShared(s):
		s.damping = flapDamping{}
	case before == StatusDown:
		s.damping.recoveredAt, s.damping.until = now, time.Time{}
	case s.cluster == StatusDown:
		was := s.damping
		if s.damping = was.afterFailure(now); s.damping.holdDown == 0 && len(c.damped) == 0 {
			return
		}
		if s.group.isShortOfPeers() {
			s.damping = flapDamping{}
			c.liftDamping(s.group)
		} else if s.damping.holdDown > 0 {
			if !slices.Contains(c.damped, s) {
				c.damped = append(c.damped, s)
			}
			c.wakeLoop() // so that the hold-down ends on time
			c.logHoldDown(s, now.Sub(was.recoveredAt))
		}
	}
}

// isShortOfPeers reports whether fewer than half of the enabled peers are up. The problem is then not one flapping
// peer, and every peer is needed.
func (g *checkedUpstream) isShortOfPeers() bool {
	enabled, up := 0, 0
	for _, p := range g.upstream.Pool().Peers() {
		s := g.peers[p.PeerID()]
		if s == nil || !p.IsAdminUp() {
			continue
		}
		enabled++
		if s.cluster != StatusDown && s.health != upstream.HealthChecking {
			up++
		}
	}
	return 2*up < enabled
}

// liftDamping ends all hold-downs in an upstream. The main loop applies the change shortly afterwards.
func (c *Checker) liftDamping(g *checkedUpstream) {
	for _, s := range c.damped {
		if s.group == g {
			s.damping = flapDamping{}
			c.wakeLoop()
		}
	}
}

// liftDampingIfShort ends the hold-downs in upstreams that have become short of peers, for example through an admin
// state change.
func (c *Checker) liftDampingIfShort() {
	for _, s := range c.damped {
		if s.damping.holdDown > 0 && s.group.isShortOfPeers() {
			c.liftDamping(s.group)
		}
	}
}

// expireHoldDowns recomputes the health of peers whose hold-down has ended and returns the time until the next one
// ends. c.mu must be held.
func (c *Checker) expireHoldDowns(now time.Time) time.Duration {
	wait := forever
	var expired []*checkedPeer
	c.damped = slices.DeleteFunc(c.damped, func(s *checkedPeer) bool {
		if s.damping.isHeldDown(now) {
			wait = min(wait, s.damping.until.Sub(now))
			return false
		}
		expired = append(expired, s)
		return true
	})
	var changes healthUpdates
	for _, s := range expired {
		c.reevaluate(s, &changes)
	}
	changes.apply()
	return wait
}

// logHoldDown logs that a peer is held down after being healthy for only up.
func (c *Checker) logHoldDown(s *checkedPeer, up time.Duration) {
	c.o.Log.Log(errorlog.Warn, 0, fmt.Sprintf("peer is held for %s, it failed again %s after it was healthy, peer %s in upstream %q",
		s.damping.holdDown, up.Round(time.Millisecond), s.id.Addr, s.id.Upstream))
}
