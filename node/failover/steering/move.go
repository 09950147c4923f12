package steering

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
)

const (
	// keepTimeout limits the preparation of a move, which takes seconds on nodes that lack CPU time. verifyTimeout is the part that the
	// probes get.
	keepTimeout        = 4 * time.Second
	verifyTimeout      = 250 * time.Millisecond
	verifyPollInterval = 5 * time.Millisecond
	// secondCallTime is how long a move waits for a successor that has refused its call, as one does while it joins the cluster.
	secondCallTime = serverInterval + verifyTimeout
)

// Keep implements vip.ConnectionKeeper.
func (s *Service) Keep(ctx context.Context, successors map[netip.Addr]string) (kept []netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, keepTimeout)
	defer cancel()
	result := make(chan []netip.Addr, 1)
	go func() {
		defer s.env.Tasks.Recover("packet steering")
		result <- s.prepareMove(ctx, successors)
	}()
	select {
	case kept = <-result:
	case <-ctx.Done():
		select {
		case kept = <-result:
		case <-time.After(verifyTimeout): // the privileged process hangs, and the connections may go on when it returns
			kept = slices.DeleteFunc(slices.Collect(maps.Keys(successors)), func(addr netip.Addr) bool { return !s.CanKeep(addr) })
		}
	}
	return kept
}

// move is the preparation of one address for its release.
type move struct {
	*address
	successorID string
	beganAt     time.Time
	agreedAt    time.Time // when the successor had this node's offer
	isInDoubt   bool      // no node has agreed in time, but the one that takes the address can pass packets on
}

func (s *Service) prepareMove(ctx context.Context, successors map[netip.Addr]string) (kept []netip.Addr) {
	var pending []*move
	s.locked(func() { pending, kept = s.beginMoves(ctx, successors) })
	successorAddrs := map[netip.Addr]netip.Addr{}
	for len(pending) > 0 {
		s.locked(func() {
			s.update()
			pending = slices.DeleteFunc(pending, func(m *move) bool {
				isVerified, reason := s.checkMove(m, ctx.Err() != nil)
				switch {
				case m.isInDoubt:
					kept = append(kept, m.addr)
					s.keepUnverified(m)
				case isVerified:
					kept = append(kept, m.addr)
					successorAddrs[m.addr] = m.paths[m.successorID].Addr
					s.logf(errorlog.Notice, m.address, "node %s will pass on the packets of this node's connections", s.peer(m.successorID).name)
				case reason != "":
					s.refuseMove(m.address, reason)
				}
				return isVerified || reason != ""
			})
		})
		if len(pending) > 0 {
			time.Sleep(verifyPollInterval)
		}
	}
	s.locked(func() { s.markReleased(kept) })
	s.closeClientsOn(successorAddrs)
	s.wakeLoop()
	return kept
}

// canPassOn reports whether a peer has answered an earlier offer, so that it can pass packets on without a further one.
func (m *move) canPassOn(p *peer) bool {
	theirs := p.offerFor(m.addr)
	return m.checkOffer(&theirs) == ""
}

// hasSubstitute reports whether the successor is gone or going, and another node can pass packets on in its place.
func (s *Service) hasSubstitute(m *move) bool {
	if successor := s.peer(m.successorID); successor.isAlive && !successor.isNotRunning() {
		return false
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(s.peers)), func(p *peer) bool { return p.isResponsive() && m.canPassOn(p) })
}

// keepUnverified keeps the connections of a move whose successor has not confirmed it, like those of an address that was lost.
func (s *Service) keepUnverified(m *move) {
	if m.kept != nil {
		m.kept.IsUnplanned = true
	}
	s.logf(errorlog.Warn, m.address, "node %s has not confirmed that it will pass on the packets of this node's connections",
		s.peer(m.successorID).name)
}

// markReleased starts the period in which new clients may still arrive.
func (s *Service) markReleased(addrs []netip.Addr) {
	for _, a := range s.addresses {
		if a.kept != nil && slices.Contains(addrs, a.addr) {
			a.kept.Since = time.Now()
		}
	}
}

// closeClientsOn closes the connections that programs on each address's successor have made to it. That machine is about to deliver
// their packets locally, and to ignore this node's. Short requests get the time until then.
func (s *Service) closeClientsOn(successorAddrs map[netip.Addr]netip.Addr) {
	if len(successorAddrs) == 0 {
		return
	}
	acceptedBefore := time.Now().Add(-settlePeriod)
	s.balancer.CloseClients(func(c lb.Client) bool {
		return !c.IsUDP && c.Start.Before(acceptedBefore) && c.Remote.IsValid() && c.Remote.Addr() == successorAddrs[c.Local.Addr()]
	})
}

// beginMoves returns the moves to prepare, or the addresses that are kept without that, because it is too late.
func (s *Service) beginMoves(ctx context.Context, successors map[netip.Addr]string) (moves []*move, kept []netip.Addr) {
	f := s.observe()
	if s.ctx == nil {
		return nil, nil
	}
	released := slices.DeleteFunc(slices.Clone(s.addresses), func(a *address) bool { return successors[a.addr] == "" })
	obstacles := s.findObstacles(released, &f)
	for _, a := range released {
		id := successors[a.addr]
		if ctx.Err() != nil {
			kept = append(kept, a.addr)
			continue
		}
		if reason := cmp.Or(s.obstacle(a), obstacles[a.addr]); reason != "" {
			s.refuseMove(a, reason)
			continue
		}
		a.endKeeping()
		a.err = nil
		s.beginKeeping(a, &f)
		a.kept.successorID = id
		a.kept.hasFoundObstacles = true
		s.peer(id).attemptedAt = time.Time{}
		moves = append(moves, &move{address: a, successorID: id, beganAt: time.Now()})
	}
	return moves, kept
}

// findObstacles returns why the kernel's state rules out keeping the connections of some addresses.
func (s *Service) findObstacles(addresses []*address, f *facts) map[netip.Addr]string {
	ports := map[netip.Addr][]uint16{}
	for _, a := range addresses {
		lists := portsOf(a.addr, f.listeners())
		ports[a.addr] = slices.Concat(lists.TCP, lists.UDP, lists.QUIC)
	}
	if len(ports) == 0 || s.openSteerer() != nil {
		return nil
	}
	obstacles, _ := s.steerer.FindObstacles(ports) // the plan then fails for the same reason
	return obstacles
}

// checkMove reports whether the successor passes packets on, or why it will not. With neither result, the check must be repeated.
func (s *Service) checkMove(m *move, isTimeUp bool) (isVerified bool, reason string) {
	p := s.peer(m.successorID)
	hasCalled := !p.attemptedAt.Before(m.beganAt)
	hasResponded := hasCalled && p.err == nil
	theirs := p.offerFor(m.addr)
	switch {
	case m.err != nil:
		return false, m.err.Error()
	case m.kept == nil || s.ctx == nil:
		return false, "this node has stopped passing on packets"
	case (hasCalled || !p.isAlive) && s.hasSubstitute(m):
		m.isInDoubt = true
		return false, fmt.Sprintf("node %s has stopped", p.name)
	case hasCalled && p.err != nil && !p.hasTimedOut:
		m.isInDoubt = !p.isNotRunning() && m.canPassOn(p)
		wouldClose := !m.isInDoubt && s.takeCensus(promptInterval)[m.addr] > 0
		if wouldClose && !isTimeUp && time.Since(m.beganAt) < secondCallTime {
			return false, ""
		}
		return false, fmt.Sprintf("node %s does not respond: %v", p.name, p.err)
	case hasResponded && m.checkOffer(&theirs) != "":
		return false, fmt.Sprintf("node %s %s", p.name, m.checkOffer(&theirs))
	case hasResponded && m.hasHook && m.kept.HadRoute && !theirs.HasRoute:
		return false, fmt.Sprintf(`node %s has no default route, so the "run=" program may remove that of this node`, p.name)
	case hasResponded && m.paths[m.successorID].works():
		return true, ""
	case isTimeUp:
		m.isInDoubt = m.canPassOn(p)
		return false, fmt.Sprintf("node %s has not responded within %v", p.name, time.Since(m.beganAt).Round(100*time.Millisecond))
	case m.failing.Holds(): // this node's probes cannot return yet
	case hasResponded && m.agreedAt.IsZero():
		m.agreedAt = time.Now()
		m.paths[m.successorID].restart() // no probe could return until now
	case hasResponded && time.Since(m.agreedAt) > verifyTimeout:
		return false, describeBrokenPath(p.name)
	}
	return false, ""
}

func describeBrokenPath(name string) string {
	return fmt.Sprintf("a test packet with a foreign source address does not return from node %s; the network or a firewall drops it", name)
}

func (s *Service) refuseMove(a *address, reason string) {
	a.endKeeping()
	a.closeReason = reason
	level := errorlog.Notice
	if s.takeCensus(promptInterval)[a.addr] > 0 {
		level = errorlog.Error
	}
	s.logf(level, a, "the move closes its connections: %s", reason)
}
