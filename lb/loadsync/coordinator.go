package loadsync

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"time"
)

const (
	// intervalPerMember limits the coordinator to 4,000 messages per second in each direction.
	intervalPerMember = 250 * time.Microsecond
	// intervalPerLoan lowers that limit if there are many servers, because a report can make the coordinator visit all loans.
	intervalPerLoan = 20 * time.Nanosecond
)

var errLeft = errors.New("the member has left")

// coordinator serves the members that have connected to this process.
type coordinator struct {
	startedAt time.Time

	mu      sync.Mutex
	view    *View
	members []*member
	zones   map[string]*zoneState
	// awaited holds the processes that may have slots of a previous coordinator, with the time at which they are given up. An ID of 0
	// stands for any process of the node. Nothing is lent until it is empty.
	awaited   map[process]time.Time
	interval  time.Duration
	roundTrip time.Duration
}

// member is the coordinator's end of one link.
type member struct {
	*link[report, update]
	coordinator *coordinator
	cancel      context.CancelFunc

	process     process
	isOld       bool
	zones       []*memberZone
	needsRoster bool
	isRemoved   bool
	// disconnectedAt is set once the link has closed. The member keeps its slots for Timeout, because it may be changing coordinators.
	disconnectedAt time.Time
}

func newCoordinator() *coordinator {
	return &coordinator{startedAt: time.Now(), view: &View{}, zones: map[string]*zoneState{}, awaited: map[process]time.Time{}}
}

func (c *coordinator) now() int64 { return int64(time.Since(c.startedAt)) }

func (c *coordinator) lends() bool { return len(c.awaited) == 0 }

func (m *member) isConnected() bool { return m.disconnectedAt.IsZero() && !m.isRemoved }

func (m *member) handle(in *envelope[report]) error {
	c := m.coordinator
	r := &in.Body
	switch {
	case (r.Hello != nil) != (m.received == 1):
		return errMalformed
	case r.Goodbye || m.isRemoved:
		return errLeft
	case r.Hello != nil:
		c.add(m, r.Hello)
	}
	for i := range r.Zones {
		changes := &r.Zones[i]
		if changes.Zone < 0 || changes.Zone >= len(m.zones) {
			return errMalformed
		}
		m.zones[changes.Zone].handle(changes)
	}
	if r.Hello != nil {
		c.stopAwaiting()
		c.membersChanged()
	}
	if in.Ping { // a member pings while it has requests, which is when a failure of the others matters
		c.pingMembers()
	}
	for _, z := range m.zones {
		z.zone.finishChecks()
	}
	return nil
}

func (m *member) build(u *update) bool {
	c := m.coordinator
	m.interval = c.interval
	u.Interval = c.interval
	u.RoundTrip = c.roundTrip
	if m.needsRoster && c.lends() {
		m.needsRoster = false
		for _, other := range c.members {
			u.Roster = append(u.Roster, other.process)
		}
	}
	for i, z := range m.zones {
		changes := ZoneUpdate{Zone: i}
		if z.build(&changes) {
			u.Zones = append(u.Zones, changes)
		}
	}
	return len(u.Roster) > 0 || len(u.Zones) > 0
}

// add registers a member. It counts as awaited until its first report has been handled.
func (c *coordinator) add(m *member, h *hello) {
	deadline := time.Now().Add(Timeout)
	if !slices.ContainsFunc(c.members, (*member).isConnected) { // another node has been the coordinator
		c.removeIf(func(*member) bool { return true })
		clear(c.awaited)
		for _, candidate := range c.view.Candidates {
			c.awaited[process{Node: candidate.ID}] = deadline
		}
		for _, node := range c.view.Unknown {
			c.awaited[process{Node: node}] = deadline
		}
	}
	for _, p := range append(h.Roster, h.Process) {
		if _, isAwaited := c.awaited[p]; !isAwaited {
			c.awaited[p] = deadline
		}
	}
	c.removeIf(func(other *member) bool { return other.process == h.Process })
	m.process = h.Process
	m.isOld = h.IsOld
	c.members = append(c.members, m)
	for _, name := range h.Zones {
		if c.zones[name] == nil {
			c.zones[name] = newZoneState(c)
		}
		m.zones = append(m.zones, c.zones[name].add(m))
	}
}

// stopAwaiting forgets the awaited processes that have arrived, are gone or are too late.
func (c *coordinator) stopAwaiting() {
	for _, m := range c.members {
		delete(c.awaited, m.process)
		delete(c.awaited, process{Node: m.process.Node})
	}
	maps.DeleteFunc(c.awaited, func(p process, deadline time.Time) bool {
		return time.Now().After(deadline) || slices.Contains(c.view.Gone, p.Node)
	})
}

// disconnect handles the end of a member's link.
func (c *coordinator) disconnect(m *member, cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m.disconnectedAt = time.Now()
	if errors.Is(cause, errLeft) || errors.Is(cause, os.ErrDeadlineExceeded) {
		c.removeIf(func(other *member) bool { return other == m })
	}
	c.membersChanged()
}

// setView takes back the slots of the members that have failed. It must be called periodically.
func (c *coordinator) setView(v *View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.view
	c.view = v
	numMembers := len(c.members)
	wasLending := c.lends()
	c.removeIf(func(m *member) bool {
		// A member that connects although its node is said to be gone is evidently alive.
		hasJustGone := slices.Contains(v.Gone, m.process.Node) && !slices.Contains(before.Gone, m.process.Node)
		return hasJustGone || (!m.isConnected() && time.Since(m.disconnectedAt) > Timeout)
	})
	c.stopAwaiting()
	if len(c.members) != numMembers || c.lends() != wasLending {
		c.membersChanged()
	}
	c.updatePace()
}

// removeIf forgets members with their counts and slots. The caller must then call membersChanged.
func (c *coordinator) removeIf(matches func(*member) bool) {
	for _, m := range c.members {
		if !matches(m) {
			continue
		}
		m.isRemoved = true
		m.cancel()
		for _, z := range m.zones {
			z.remove()
		}
		m.zones = nil
	}
	c.members = slices.DeleteFunc(c.members, func(m *member) bool { return m.isRemoved })
}

func (c *coordinator) membersChanged() {
	c.updatePace()
	for _, m := range c.members {
		m.needsRoster = true
		m.schedule(MinPause)
	}
	maps.DeleteFunc(c.zones, func(_ string, z *zoneState) bool { return len(z.members) == 0 })
	for _, z := range c.zones {
		z.lend(z.servers, MinPause)
		z.finishChecks()
	}
}

func (c *coordinator) updatePace() {
	n := time.Duration(max(1, len(c.members)))
	var loans, roundTrips time.Duration
	for _, z := range c.zones {
		loans += time.Duration(len(z.servers) * len(z.members))
	}
	for _, m := range c.members {
		roundTrips += m.roundTrip
	}
	c.interval = max(MinPause, n*(intervalPerMember+loans*intervalPerLoan))
	c.interval = min(c.interval, max(pingInterval, n*intervalPerMember))
	c.roundTrip = roundTrips / n
}

func (c *coordinator) pingMembers() {
	for _, m := range c.members {
		if m.isPingDue() {
			m.ping()
		}
	}
}
