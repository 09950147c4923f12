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
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/transport"
)

// DefaultKeepLimit is how long a drain or a graceful shutdown keeps the connections of a virtual IP that has moved.
const DefaultKeepLimit = 30 * time.Second

const (
	// keepTimeout limits the preparation of a move, during which the leases of the virtual IPs are not renewed. verifyTimeout is the
	// part that the probes get.
	keepTimeout        = 800 * time.Millisecond
	verifyTimeout      = 250 * time.Millisecond
	verifyPollInterval = 5 * time.Millisecond

	// settlePeriod is how long new clients may still arrive after another node has taken over. youngPeriod limits the wait for that, and
	// for their handshakes.
	settlePeriod = 300 * time.Millisecond
	youngPeriod  = 2 * time.Second
	// orphanTimeout is how long connections are kept while no node passes their packets on.
	orphanTimeout = 5 * time.Second
	// closePeriod is the time that clients get to acknowledge the end of their connections.
	closePeriod = 300 * time.Millisecond
)

// keeping is the state of a node that has connections of an address that it no longer attracts.
type keeping struct {
	Since    time.Time `json:"since"`
	HadRoute bool      `json:"had_route"`

	heldReport  uint64 // the number of the agent's last report before the release
	successorID string
	connections int
	countedAt   time.Time
	isReplaced  sustained.Condition // another node takes the new connections
	isOrphaned  sustained.Condition
	closedAt    time.Time // zero until the connections have been closed

	allowNewConns func()             // set with closedAt
	stopClosing   context.CancelFunc // nil unless the WebSockets are being closed
}

func (k *keeping) isYoung() bool { return k != nil && time.Since(k.Since) < youngPeriod }

func (s *Service) beginKeeping(a *address, f *facts) {
	a.kept = &keeping{Since: time.Now(), HadRoute: s.hasRoute(a), heldReport: f.held.number}
}

func (a *address) endKeeping() {
	a.kept.cancelClosing()
	if a.kept != nil && a.kept.allowNewConns != nil {
		a.kept.allowNewConns()
	}
	a.kept = nil
}

func (k *keeping) cancelClosing() {
	if k != nil && k.stopClosing != nil {
		k.stopClosing()
		k.stopClosing = nil
	}
}

// Keep implements vip.ConnectionKeeper.
func (s *Service) Keep(successors map[netip.Addr]string) (kept []netip.Addr) {
	result := make(chan []netip.Addr, 1)
	go func() {
		defer s.env.Tasks.Recover("packet steering")
		result <- s.prepareMove(successors)
	}()
	select {
	case kept = <-result:
	case <-time.After(keepTimeout + verifyTimeout/2): // the privileged process hangs
	}
	return kept
}

// move is the preparation of one address for its release.
type move struct {
	*address
	successorID string
	agreedAt    time.Time // when the successor had this node's offer
}

func (s *Service) prepareMove(successors map[netip.Addr]string) (kept []netip.Addr) {
	began := time.Now()
	var pending []*move
	s.locked(func() { pending = s.beginMoves(successors) })
	successorAddrs := map[netip.Addr]netip.Addr{}
	for len(pending) > 0 {
		s.locked(func() {
			s.update()
			pending = slices.DeleteFunc(pending, func(m *move) bool {
				isVerified, reason := s.checkMove(m, began)
				switch {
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
	s.closeClientsOn(successorAddrs)
	s.wakeLoop()
	return kept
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

func (s *Service) beginMoves(successors map[netip.Addr]string) (moves []*move) {
	f := s.observe()
	if s.ctx == nil || f.isImpaired() {
		return nil
	}
	released := slices.DeleteFunc(slices.Clone(s.addresses), func(a *address) bool { return successors[a.addr] == "" })
	obstacles := s.findObstacles(released, &f)
	for _, a := range released {
		id := successors[a.addr]
		if reason := cmp.Or(s.obstacle(a), obstacles[a.addr]); reason != "" {
			s.refuseMove(a, reason)
			continue
		}
		a.endKeeping()
		a.err = nil
		s.beginKeeping(a, &f)
		a.kept.successorID = id
		s.peer(id).attemptedAt = time.Time{}
		moves = append(moves, &move{address: a, successorID: id})
	}
	return moves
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
func (s *Service) checkMove(m *move, began time.Time) (isVerified bool, reason string) {
	p := s.peer(m.successorID)
	hasResponded := !p.attemptedAt.Before(began) && p.err == nil
	theirs := p.offerFor(m.addr)
	switch {
	case m.err != nil:
		return false, m.err.Error()
	case m.kept == nil || s.ctx == nil:
		return false, "this node has stopped passing on packets"
	case !p.attemptedAt.Before(began) && transport.IsUnsupported(p.err):
		return false, fmt.Sprintf("node %s runs an older version", p.name)
	case !p.attemptedAt.Before(began) && p.err != nil:
		return false, fmt.Sprintf("node %s does not respond: %v", p.name, p.err)
	case hasResponded && m.checkOffer(&theirs) != "":
		return false, fmt.Sprintf("node %s %s", p.name, m.checkOffer(&theirs))
	case hasResponded && m.hasHook && m.kept.HadRoute && !theirs.HasRoute:
		return false, fmt.Sprintf(`node %s has no default route, so the "run=" program may remove that of this node`, p.name)
	case hasResponded && m.paths[m.successorID].works():
		return true, ""
	case hasResponded && m.agreedAt.IsZero():
		m.agreedAt = time.Now()
	case hasResponded && (time.Since(m.agreedAt) > verifyTimeout || time.Since(began) > keepTimeout):
		return false, describeBrokenPath(p.name)
	case time.Since(began) > keepTimeout:
		return false, fmt.Sprintf("node %s has not responded within %v", p.name, keepTimeout)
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

// updateKept ends the keeping of an address's connections when that is due.
func (s *Service) updateKept(a *address, f *facts) {
	k := a.kept
	switch {
	case k == nil || (a.isHeld && f.held.number == k.heldReport): // the agent has yet to release the address
		return
	case a.isHeld || !a.joinedAt.IsZero():
		a.endKeeping()
		return
	case !k.closedAt.IsZero():
		if time.Since(k.closedAt) >= closePeriod {
			a.endKeeping()
		}
		return
	}
	isReplaced := s.isReplaced(a)
	isSettled := k.isReplaced.Update(isReplaced) >= settlePeriod || !k.isYoung()
	isOrphaned := k.isOrphaned.Update(!isReplaced) >= orphanTimeout
	s.countKept(a)
	switch reason := s.closeReasonOf(a, f, isOrphaned); {
	case k.connections == 0 && isSettled:
		a.endKeeping()
	case a.isRouted: // it stays on the loopback interface anyway
	case reason != "":
		level := errorlog.Error
		if s.limit.hasExpired() {
			level = errorlog.Warn
		}
		s.logf(level, a, "closing the %d connections that this node has kept: %s", k.connections, reason)
		k.cancelClosing()
		k.allowNewConns = s.balancer.DrainIPs([]netip.Addr{a.addr}, true)
		k.closedAt = time.Now()
	default:
		s.closeWebSocketsIfDue(a)
	}
}

// isReplaced reports whether another node gets the packets of the address, and passes them on.
func (s *Service) isReplaced(a *address) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(a.paths)), func(id string) bool {
		o := s.peer(id).offerFor(a.addr)
		return a.paths[id].works() && (o.Holds || (a.isRouted && o.Serves))
	})
}

// closeReasonOf returns why the kept connections of a virtual IP must be closed, or "".
func (s *Service) closeReasonOf(a *address, f *facts, isOrphaned bool) string {
	switch {
	case s.limit.hasExpired():
		return "the time limit of the drain or shutdown has expired"
	case f.isImpaired():
		return "it " + cmp.Or(f.decision.Problem, f.decision.Reason)
	case a.err != nil:
		return a.err.Error()
	case a.kept.HadRoute && !a.hasRoute && !a.linkAt.IsZero():
		return "it has lost its default route"
	case isOrphaned:
		return "no node passes their packets on"
	case !a.distributes && s.hasLocalClients(a):
		return "a program on this node uses another port of the address, and could not reach the holder"
	}
	return ""
}

func (s *Service) hasLocalClients(a *address) bool {
	if !a.plan.IsHidden {
		return false
	}
	found, _ := s.steerer.HasLocalClients(a.addr) // the next update tries again
	return found
}

// countKept counts the kept connections. Only the kernel knows those of old processes, and closed ones that still have data to send.
func (s *Service) countKept(a *address) {
	k := a.kept
	if time.Since(k.countedAt) < censusInterval && !k.isYoung() {
		return
	}
	k.countedAt = time.Now()
	k.connections = s.takeCensus(promptInterval / 2)[a.addr]
	if k.connections > 0 || s.steerer == nil {
		return
	}
	flows, _ := s.steerer.Connections(a.addr, a.ports.TCP, k.isYoung()) // without sock_diag, the balancer's count is all there is
	k.connections = len(flows)
	if len(a.quicIDs) > 1 { // an old process may have QUIC connections, which the kernel does not know
		k.connections = max(k.connections, 1)
	}
}

// census has the number of connections and UDP sessions of each local address.
type census struct {
	counts  map[netip.Addr]int
	takenAt time.Time
}

// censusInterval is the time between two counts of the kept connections.
const censusInterval = 500 * time.Millisecond

func (s *Service) takeCensus(maxAge time.Duration) map[netip.Addr]int {
	if time.Since(s.census.takenAt) < maxAge {
		return s.census.counts
	}
	counts := map[netip.Addr]int{}
	for c := range s.balancer.Clients() {
		counts[c.Local.Addr()]++
	}
	for _, c := range s.balancer.UDPSessions() {
		counts[c.Local.Addr()]++
	}
	s.census = census{counts: counts, takenAt: time.Now()}
	return counts
}

func (s *Service) closeConnections(a *address) {
	a.kept.cancelClosing()
	s.balancer.DrainIPs([]netip.Addr{a.addr}, true)()
}

// closeWebSocketsIfDue closes the WebSockets during the last quarter of the time limit, and leaves their clients time to answer.
func (s *Service) closeWebSocketsIfDue(a *address) {
	quarter := s.limit.EndsAt.Sub(s.limit.BeganAt) / 4
	left := time.Until(s.limit.EndsAt)
	if s.limit.EndsAt.IsZero() || left > quarter || a.kept.stopClosing != nil {
		return
	}
	ctx, cancel := context.WithCancel(s.ctx)
	a.kept.stopClosing = cancel
	s.calls.Go(func() {
		defer s.env.Tasks.Recover("packet steering")
		s.balancer.CloseWebSockets(ctx, []netip.Addr{a.addr}, max(0, left-min(quarter/5, time.Second)))
	})
}

// keepLimit is the time limit of a drain or a shutdown. The zero value means that there is none.
type keepLimit struct {
	BeganAt time.Time `json:"began_at,omitzero"`
	EndsAt  time.Time `json:"ends_at,omitzero"`
}

func limitFromNow(d time.Duration) keepLimit {
	return keepLimit{BeganAt: time.Now(), EndsAt: time.Now().Add(d)}
}

func (l keepLimit) hasExpired() bool { return !l.EndsAt.IsZero() && !time.Now().Before(l.EndsAt) }

// setLimit replaces the time limit. s.mu must be held.
func (s *Service) setLimit(limit keepLimit) {
	s.limit = limit
	for _, a := range s.addresses {
		a.kept.cancelClosing()
	}
	s.takeSnapshot()
	s.wakeLoop()
}

// SetDrained starts the default time limit of a drain, or ends the limit. s may be nil.
func (s *Service) SetDrained(on bool) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.isStopping:
	case !on:
		s.setLimit(keepLimit{})
	case s.limit.EndsAt.IsZero():
		for _, a := range s.addresses {
			a.closeReason = "" // that of an earlier move
		}
		s.setLimit(limitFromNow(DefaultKeepLimit))
	}
}

// AwaitKeptConnections waits in a graceful shutdown until other nodes no longer pass packets to this one, for at most limit. The node
// must have released its virtual IPs. s may be nil.
func (s *Service) AwaitKeptConnections(cancel <-chan struct{}, limit time.Duration) {
	if s == nil {
		return
	}
	s.locked(func() {
		s.isStopping = true
		if left := time.Until(s.limit.EndsAt); left <= 0 || left > limit {
			s.setLimit(limitFromNow(limit))
		}
		s.update()
	})
	for s.hasKeptConnections() {
		select {
		case <-cancel:
			return
		case <-time.After(promptInterval / 2):
		}
	}
}

func (s *Service) hasKeptConnections() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ctx != nil && slices.ContainsFunc(s.addresses, func(a *address) bool {
		return a.kept != nil && (!a.isRouted || !s.limit.hasExpired())
	})
}
