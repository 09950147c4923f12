package loadsync

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

var errMalformed = errors.New("malformed load sharing message")

// session is a member's end of one link.
type session struct {
	*link[update, report]
	coordinator Candidate
	view        *View // at the start
	zones       []sessionZone
	cancel      context.CancelFunc
	done        chan struct{}

	// link.mu guards the fields below.
	hello      hello
	roster     []process
	status     Status
	outdatedAt time.Time // set until the coordinator has heard from all members, and after the end
	isLeaving  bool
}

type sessionZone struct {
	Zone
	hasChanged atomic.Bool
}

// startSession attaches the zones of a view to the coordinator at the other end of conn.
func (s *Service) startSession(conn net.Conn, coordinator Candidate, view *View, roster []process) *session {
	ctx, cancel := context.WithCancel(context.Background())
	m := &session{
		link:        newLink[update, report](conn, new(sync.Mutex), &s.messages),
		coordinator: coordinator,
		view:        view,
		zones:       make([]sessionZone, len(view.Zones)),
		cancel:      cancel,
		done:        make(chan struct{}),
		hello:       hello{Process: s.self, IsOld: view.IsOld, Zones: slices.Sorted(maps.Keys(view.Zones)), Roster: roster},
		roster:      roster,
		outdatedAt:  time.Now(),
	}
	for i, name := range m.hello.Zones {
		z := &m.zones[i]
		z.Zone = view.Zones[name]
		z.hasChanged.Store(true)
		z.Attach(func(pause time.Duration) {
			z.hasChanged.Store(true)
			m.schedule(pause)
		})
	}
	m.schedule(Urgent)
	go s.tasks.Do(taskName, func() {
		defer close(m.done)
		_ = m.run(ctx, m, s.tasks) // the service reconnects after any error
		m.mu.Lock()
		defer m.mu.Unlock()
		m.outdatedAt = time.Now()
	})
	return m
}

func (m *session) build(r *report) bool {
	if m.sent == 0 {
		r.Hello = &m.hello
	}
	r.Goodbye = m.isLeaving
	status := m.status
	status.seq = m.sent + 1
	for i := range m.zones {
		z := &m.zones[i]
		if !z.hasChanged.Swap(false) {
			continue
		}
		changes := ZoneReport{Zone: i}
		if z.Report(&changes, status) {
			r.Zones = append(r.Zones, changes)
		}
	}
	hasContent := r.Hello != nil || r.Goodbye || len(r.Zones) > 0
	m.mustPing = hasContent && m.isPingDue()
	return hasContent
}

func (m *session) handle(in *envelope[update]) error {
	u := &in.Body
	m.interval = max(MinPause, u.Interval)
	m.status.Interval = m.interval
	m.status.RoundTrip = u.RoundTrip
	m.status.seq = in.Ack
	if len(u.Roster) > 0 {
		m.roster = u.Roster
		m.outdatedAt = time.Time{}
	}
	for i := range u.Zones {
		changes := &u.Zones[i]
		if changes.Zone < 0 || changes.Zone >= len(m.zones) {
			return errMalformed
		}
		m.zones[changes.Zone].Apply(changes, m.status)
	}
	return nil
}

// updateSilence tells the zones for how long the coordinator has been overdue.
func (m *session) updateSilence() {
	m.mu.Lock()
	defer m.mu.Unlock()
	var silence time.Duration
	if m.awaitsResponse() {
		silence = max(0, time.Since(m.pingedAt)-2*m.roundTrip-m.interval-MaxPause)
	} else if !m.outdatedAt.IsZero() {
		silence = time.Since(m.outdatedAt)
	}
	if silence == m.status.Silence {
		return
	}
	m.status.Silence = silence
	for i := range m.zones {
		m.zones[i].Apply(&ZoneUpdate{}, m.status)
	}
}

// suits reports whether the session runs, and has introduced this process as the view describes it.
func (m *session) suits(v *View) bool {
	select {
	case <-m.done:
		return false
	default:
		return m.view.IsOld == v.IsOld && maps.Equal(m.view.Zones, v.Zones)
	}
}

// stop ends the session, and returns the members that it knew.
func (m *session) stop() (roster []process) {
	m.cancel()
	<-m.done
	m.mu.Lock()
	defer m.mu.Unlock()
	m.zones = nil
	return m.roster
}

// leave tells the coordinator that it can take all slots back, and ends the session.
func (m *session) leave() {
	m.mu.Lock()
	m.isLeaving = true
	m.mu.Unlock()
	m.schedule(Urgent)
	select {
	case <-m.done:
	case <-time.After(viewInterval):
	}
	m.stop()
}
