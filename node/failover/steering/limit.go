package steering

import (
	"context"
	"net/netip"
	"slices"
	"time"
)

// DefaultKeepLimit is how long a drain or a graceful shutdown keeps the connections of a virtual IP that has moved.
const DefaultKeepLimit = 30 * time.Second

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
		for _, a := range s.addresses {
			a.fault.retryAt = time.Time{} // the operator may have repaired the network
		}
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
