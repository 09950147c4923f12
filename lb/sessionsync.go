package lb

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/upstream"
)

const (
	// sessionBatchDelay is how long session updates are batched under load. An isolated update is sent at once.
	sessionBatchDelay = 20 * time.Millisecond
	// sessionQueryTimeout bounds how long a request waits for other nodes to look up its session. Giving up loses a
	// login, so it allows for a busy node and a TLS handshake. It expires only if a node that is considered alive does
	// not respond.
	sessionQueryTimeout = 250 * time.Millisecond
	// maxSessionQueries limits the requests that wait for a session lookup on other nodes. Further requests are
	// balanced as if they had no session.
	maxSessionQueries = 256
)

// publisher sends this node's learned sessions and rate limit counts to other nodes, and queries them for unknown
// sessions.
type publisher struct {
	cluster         ClusterSync
	sessionsPending chan struct{} // signals session updates
	batchFull       chan struct{} // signals a full batch of them
	sessionBuf      []upstream.LearnedSession

	countsPending chan struct{} // signals rate limit counts
	counts        []zone.Count

	forwarding atomic.Bool // updates go to a new process instead; see ForwardSessions

	activeQueries           atomic.Int64 // requests waiting for a lookup
	queried, found, skipped atomic.Uint64
}

// SessionSyncStats describes this node's synchronized sticky learn zones and its lookups on other nodes.
type SessionSyncStats struct {
	Shared         bool   // at least one zone has sync
	Sessions       int    // sessions currently stored
	Capacity       int    // maximum number of sessions
	Evicted        uint64 // sessions evicted from a full zone
	DroppedUpdates uint64 // updates not sent because the queue was full
	Queries        uint64 // lookups on other nodes
	Found          uint64 // lookups that found the session
	SkippedQueries uint64 // lookups skipped due to maxSessionQueries
}

func newPublisher(o ClusterSync) *publisher {
	return &publisher{cluster: o, sessionsPending: make(chan struct{}, 1), batchFull: make(chan struct{}, 1), countsPending: make(chan struct{}, 1)}
}

// SessionSyncStats returns the statistics of session synchronization.
func (b *Balancer) SessionSyncStats() SessionSyncStats {
	l := b.publisher
	st := SessionSyncStats{Queries: l.queried.Load(), Found: l.found.Load(), SkippedQueries: l.skipped.Load()}
	if g := b.current.Load(); g != nil {
		for _, s := range g.sessions {
			if s.conf.Sync {
				table := s.table.Status()
				st.Shared = true
				st.Sessions, st.Capacity, st.Evicted, st.DroppedUpdates = st.Sessions+table.Used, st.Capacity+table.Limit, st.Evicted+table.Evicted, st.DroppedUpdates+table.DroppedUpdates
			}
		}
	}
	return st
}

// wake is called by a session table when it has pending updates.
func (l *publisher) wake(waiting int) {
	trySignal(l.sessionsPending)
	if waiting >= upstream.UpdateBatchSize {
		trySignal(l.batchFull)
	}
}

func trySignal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// publishSessionsLoop sends session updates to the cluster until the balancer is closed.
func (b *Balancer) publishSessionsLoop() {
	l := b.publisher
	delay := time.NewTimer(0)
	defer delay.Stop()
	for last := (time.Time{}); ; last = time.Now() {
		select {
		case <-b.stop:
			return
		case <-l.sessionsPending:
		}
		delay.Reset(sessionBatchDelay - time.Since(last))
		select {
		case <-b.stop:
			return
		case <-l.batchFull:
		case <-delay.C:
		}
		if g := b.current.Load(); g != nil {
			l.publishSessions(g)
		}
	}
}

// publishSessions sends the pending updates of all synchronized zones.
func (l *publisher) publishSessions(g *generation) {
	for zone, s := range g.sessions {
		if !s.conf.Sync || l.forwarding.Load() {
			continue
		}
		updates := s.table.TakeUpdates(l.sessionBuf)
		for rest := updates; len(rest) > 0; {
			n := min(len(rest), upstream.UpdateBatchSize)
			l.cluster.PublishSessions(zone, rest[:n])
			rest = rest[n:]
		}
		l.sessionBuf = updates
	}
}

// remoteLookup returns a function that looks up a zone's sessions on other nodes, or nil without a cluster.
func (l *publisher) remoteLookup(zone string) func(upstream.SessionKey) (upstream.LearnedSession, bool) {
	if l.cluster == nil {
		return nil
	}
	return func(key upstream.SessionKey) (session upstream.LearnedSession, ok bool) {
		defer l.activeQueries.Add(-1)
		if l.activeQueries.Add(1) > maxSessionQueries {
			l.skipped.Add(1)
			return session, false
		}
		ctx, cancel := context.WithTimeout(context.Background(), sessionQueryTimeout)
		defer cancel()
		l.queried.Add(1)
		if session, ok = l.cluster.QuerySession(ctx, zone, key); ok {
			l.found.Add(1)
		}
		return session, ok
	}
}

// syncedSessions returns the session table of a zone with sync, or nil.
func (b *Balancer) syncedSessions(zone string) *upstream.Sessions {
	if g := b.current.Load(); g != nil {
		if s := g.sessions[zone]; s != nil && s.conf.Sync {
			return s.table
		}
	}
	return nil
}

// MergeSessions merges sessions learned by other nodes. It ignores a zone that this node lacks or does not synchronize,
// since the sender's configuration may be newer.
func (b *Balancer) MergeSessions(zone string, list []upstream.LearnedSession) {
	if t := b.syncedSessions(zone); t != nil {
		t.Merge(list, time.Now().UnixNano())
	}
}

// FindSession serves another node's Outlet.Ask request.
func (b *Balancer) FindSession(zone string, key upstream.SessionKey) (upstream.LearnedSession, bool) {
	if t := b.syncedSessions(zone); t != nil {
		return t.Get(key, time.Now().UnixNano())
	}
	return upstream.LearnedSession{}, false
}

// SharedSessions calls f with small batches of all the sessions that a joining node needs, until f returns false. A
// session may be passed more than once.
func (b *Balancer) SharedSessions(f func(zone string, list []upstream.LearnedSession) bool) {
	g := b.current.Load()
	if g == nil {
		return
	}
	for zone, s := range g.sessions {
		emit := func(list []upstream.LearnedSession) bool { return f(zone, list) }
		if s.conf.Sync && !scanSessions(s.table, emit) {
			return
		}
	}
}

// maxScanPasses limits how often scanSessions reads a table.
const maxScanPasses = 5

// scanSessions passes a table to f in batches, newest first, until f returns false. Sessions used during a pass move to
// the front, which the cursor has already passed, so the front is rescanned until it fits in one batch.
func scanSessions(table *upstream.Sessions, f func([]upstream.LearnedSession) bool) (more bool) {
	since := int64(0)
	for range maxScanPasses {
		var at upstream.Cursor
		began, chunks, last := time.Now().UnixNano(), 0, false
		for ; !last; chunks++ {
			list := table.Next(&at, upstream.UpdateBatchSize)
			last = len(list) < upstream.UpdateBatchSize
			if old := slices.IndexFunc(list, func(l upstream.LearnedSession) bool { return l.Seen < since }); old >= 0 {
				list, last = list[:old], true
			}
			if len(list) > 0 && !f(list) {
				return false
			}
		}
		if chunks == 1 {
			break
		}
		since = began
	}
	return true
}
