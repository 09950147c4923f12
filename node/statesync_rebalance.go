package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/upstream"
)

const (
	// transferInterval paces session transfers to one node: a 32 KiB batch per interval is 10 MB/s.
	transferInterval = 3300 * time.Microsecond
	// Delay and number of retries when the send queue is full.
	queueFullDelay   = 100 * time.Millisecond
	queueFullRetries = 50
)

// liveNodes tracks the live nodes by ID.
type liveNodes struct {
	mu       sync.Mutex
	current  map[string]incarnation
	starting map[string]bool // live nodes that have not finished the startup sync
	wakeup   chan struct{}
}

// incarnation identifies one uninterrupted period in which a node was alive. A node that restarted has lost its
// sessions, and one that was considered dead, however briefly, has missed some.
type incarnation struct {
	boot  uint64
	since time.Time // when it last became alive
}

func newLiveNodes() *liveNodes { return &liveNodes{wakeup: make(chan struct{}, 1)} }

// set updates the live nodes and signals wakeup if they changed.
func (c *liveNodes) set(members []gossip.Member) {
	now, starting := map[string]incarnation{}, map[string]bool{}
	for i := range members {
		if m := &members[i]; m.Alive {
			now[m.ID] = incarnation{m.Boot, m.Since}
			starting[m.ID] = !m.Ready && !m.Draining && !m.Restarting
		}
	}
	c.mu.Lock()
	changed := !maps.Equal(c.current, now)
	c.current, c.starting = now, starting
	c.mu.Unlock()
	if changed {
		select {
		case c.wakeup <- struct{}{}:
		default:
		}
	}
}

func (c *liveNodes) get() (now map[string]incarnation, starting map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current, c.starting
}

// runRebalancer sends learned sessions to their new owners after each membership change, until ctx is done.
func (s *sessionSync) runRebalancer(ctx context.Context) {
	before := map[string]incarnation{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.live.wakeup:
		}
		after, starting := s.live.get()
		m := newMemberChange(s.self, before, after)
		m.starting = starting
		s.transferSessions(ctx, m)
		before = after
	}
}

// memberChange is a change in the set of live nodes.
type memberChange struct {
	self          string
	before, after []string        // node IDs, including this node's
	fresh         map[string]bool // nodes in after that may have no sessions
	starting      map[string]bool // nodes in after that just started; they send only if no other node can
}

func newMemberChange(self string, before, after map[string]incarnation) memberChange {
	m := memberChange{self: self, fresh: map[string]bool{}}
	m.before, m.after = withSelf(self, before), withSelf(self, after)
	for id, now := range after {
		if was, known := before[id]; id != self && (!known || was != now) {
			m.fresh[id] = true
		}
	}
	return m
}

func withSelf(self string, nodes map[string]incarnation) []string {
	ids := slices.Sorted(maps.Keys(nodes))
	if _, in := nodes[self]; !in {
		ids = append(ids, self)
	}
	return ids
}

// isNoop reports whether the change requires no session transfer.
func (m *memberChange) isNoop() bool {
	return len(m.fresh) == 0 && len(m.before) <= maxFullReplicationNodes && len(m.after) <= maxFullReplicationNodes
}

// newOwners returns the nodes to which this one has to send a session: those that own it now and did not before. One
// of the remaining owners sends it, or every node that has it if none remains. A node that returns from a partition
// gets it from every node that has it: the others may have missed the session, or may never have lost that node.
func (m *memberChange) newOwners(key upstream.SessionKey) (list []string) {
	var remaining []string
	was := sessionOwners(key, m.before)
	for _, id := range sessionOwners(key, m.after) {
		switch {
		case !slices.Contains(was, id) || m.fresh[id]:
			list = append(list, id)
		case !m.starting[id]:
			remaining = append(remaining, id)
		}
	}
	if len(remaining) > 0 && chooseSender(key, remaining) != m.self {
		return slices.DeleteFunc(list, func(id string) bool { return !m.reconnected(id) })
	}
	return slices.DeleteFunc(list, func(id string) bool { return id == m.self })
}

// reconnected reports whether a node has become reachable while both it and this one were serving.
func (m *memberChange) reconnected(id string) bool {
	return m.fresh[id] && !m.starting[id] && !m.starting[m.self]
}

// chooseSender picks one of the nodes that have a session, spreading the work by key.
func chooseSender(key upstream.SessionKey, nodes []string) string {
	sorted := slices.Sorted(slices.Values(nodes))
	return sorted[int(key[len(key)-1])%len(sorted)]
}

// transferSessions sends the sessions that this node is responsible for to their new owners.
func (s *sessionSync) transferSessions(ctx context.Context, m memberChange) {
	if m.isNoop() {
		return
	}
	s.tables.SharedSessions(func(zone string, list []upstream.LearnedSession) (more bool) {
		shares := map[string][]upstream.LearnedSession{}
		for _, l := range list {
			for _, id := range m.newOwners(l.Key) {
				shares[id] = append(shares[id], l)
			}
		}
		for id, share := range shares {
			for try := 0; s.sendSessions([]string{id}, zone, toGossipSessions(share)) != nil && try < queueFullRetries; try++ {
				if !sleepCtx(ctx, queueFullDelay) {
					return false
				}
			}
			if !sleepCtx(ctx, transferInterval) {
				return false
			}
		}
		return ctx.Err() == nil
	})
}

// sleepCtx sleeps for d. It returns false if ctx is done first.
func sleepCtx(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}
