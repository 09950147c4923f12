package steering

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/sustained"
)

// DefaultKeepLimit is how long a drain or a graceful shutdown keeps the connections of a virtual IP that has moved.
const DefaultKeepLimit = 30 * time.Second

const (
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
	case a.linkAt.IsZero() && a.err == nil: // after an upgrade or its rollback, the count needs what updateKernel has yet to read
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
	flows, err := s.steerer.Connections(a.addr, a.ports.TCP, k.isYoung())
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
