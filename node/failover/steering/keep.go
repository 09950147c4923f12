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
)

const (
	// settlePeriod is how long new clients may still arrive after another node has taken over. youngPeriod limits the wait for that, and
	// for their handshakes.
	settlePeriod = 300 * time.Millisecond
	youngPeriod  = 2 * time.Second
	// closePeriod is the time that clients get to acknowledge the end of their connections.
	closePeriod = 300 * time.Millisecond
)

// keeping is the state of a node that has connections of an address that it no longer attracts.
type keeping struct {
	Since       time.Time `json:"since"`
	HadRoute    bool      `json:"had_route"`
	IsUnplanned bool      `json:"unplanned,omitempty"` // the node has lost the address or its share without preparation

	heldReport        uint64 // the number of the agent's last report before the release
	successorID       string
	connections       int
	countedAt         time.Time
	isReplaced        sustained.Condition // another node takes the new connections
	hasBeenReplaced   bool
	obstacle          string // see netif.Steerer.FindObstacles
	hasFoundObstacles bool
	hasClosedBorrowed bool
	ackedGroups       map[ackGroup]bool // since the keeping has begun
	closedAt          time.Time         // zero until the connections have been closed

	allowNewConns func()             // set with closedAt
	stopClosing   context.CancelFunc // nil unless the WebSockets are being closed
}

func (k *keeping) isYoung() bool { return k != nil && time.Since(k.Since) < youngPeriod }

func (s *Service) beginKeeping(a *address, f *facts) {
	a.kept = &keeping{Since: time.Now(), HadRoute: s.hasRoute(a), heldReport: f.holding.number}
	a.acks.dueAt = time.Time{}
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

// updateKept ends the keeping of an address's connections when that is due.
func (s *Service) updateKept(a *address, f *facts) {
	k := a.kept
	switch {
	case k == nil || (a.isHeld && f.holding.number == k.heldReport): // the agent has yet to release the address
		return
	case a.isHeld || !a.joinedAt.IsZero():
		a.endKeeping()
		return
	case !k.closedAt.IsZero():
		if time.Since(k.closedAt) >= closePeriod {
			a.endKeeping()
		}
		return
	case a.linkAt.IsZero() && a.err == nil: // after an upgrade or its rollback, the count needs what updateKernel has yet to read
		return
	}
	isReplaced := s.isReplaced(a)
	isSettled := k.isReplaced.Update(isReplaced) >= settlePeriod || !k.isYoung()
	if isReplaced {
		k.hasBeenReplaced = true
		s.closeBorrowedPorts(a)
	}
	s.countKept(a)
	switch reason := s.closeReasonOf(a, f); {
	case k.connections == 0 && (isSettled || (k.IsUnplanned && !a.distributes)):
		a.endKeeping()
	case a.isRouted: // it stays on the loopback interface anyway
	case reason != "":
		level := errorlog.Error
		if s.limit.hasExpired() {
			level = errorlog.Warn
		}
		s.logf(level, a, "closing the %d connections that this node has kept: %s", k.connections, reason)
		if a.err != nil {
			a.fault.noteClosing(reason)
		}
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

// updateOrphaned measures for how long no node has passed on the packets of this one's connections. A peer that does not respond may have
// taken the address since its last offer.
func (s *Service) updateOrphaned(a *address, f *facts) {
	isOrphaned := a.isActive() && !a.isHeld && !a.isRouted
	for id, way := range a.paths {
		p := s.peer(id)
		mayPassOn := p.offerFor(a.addr).Holds || !p.isResponsive()
		if mayPassOn && way.works() && time.Since(way.returnedAt) < planLease {
			isOrphaned = false
		}
	}
	switch {
	case !isOrphaned:
		a.orphanedFor = 0
	case !a.isCutOff:
		a.orphanedFor += f.elapsed
	}
}

// closeReasonOf returns why all kept connections of a virtual IP must be closed, or "".
func (s *Service) closeReasonOf(a *address, f *facts) string {
	k := a.kept
	switch {
	case s.limit.hasExpired():
		return "the time limit of the drain or shutdown has expired"
	case a.err != nil:
		return a.err.Error()
	case a.orphanedFor >= awayLimit && time.Since(a.acks.ackedAt) >= awayLimit:
		return fmt.Sprintf("no node has passed their packets on for %v", awayLimit)
	case !k.isReplaced.Holds() || a.isRouted: // the address may return to this node
		return ""
	case !a.distributes && s.hasLocalClients(a):
		return "a program on this node uses another port of the address, and could not reach the holder"
	case !k.hasFoundObstacles && !a.distributes:
		k.hasFoundObstacles = true
		k.obstacle = s.findObstacles([]*address{a}, f)[a.addr]
	}
	return cmp.Or(s.obstacle(a), k.obstacle)
}

// closeBorrowedPorts closes the connections that only the holder can serve; see sources.
func (s *Service) closeBorrowedPorts(a *address) {
	if len(a.borrowedPorts) == 0 || (!a.kept.isYoung() && a.kept.hasClosedBorrowed) {
		return
	}
	a.kept.hasClosedBorrowed = true
	hasClosed := false
	s.balancer.CloseClients(func(c lb.Client) bool {
		matches := c.Local.Addr() == a.addr && a.borrowedPorts[c.Local.Port()]
		hasClosed = hasClosed || matches
		return matches
	})
	if hasClosed && a.closeReason == "" {
		a.closeReason = `on some ports, "proxy_bind" uses an address whose packets only the holder receives`
		s.logf(errorlog.Error, a, "the move closes its connections: %s", a.closeReason)
	}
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
	flows, err := s.steerer.Connections(a.addr, a.ports.without(a.borrowedPorts).TCP, k.isYoung())
	k.connections = len(flows)
	// The kernel does not know the QUIC connections of an old process. Without sock_diag, it tells of no connection at all.
	if len(a.quicIDs) > 1 || (err != nil && s.opts.HasOldProcesses()) {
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
