package statesync

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/sticky"
)

// A response that creates a session waits until another node has stored it, so that the session survives a crash of this one. Gossip
// is not enough: it batches, backs off from a node that has restarted, and sends nothing to one that it takes for dead. The sessions that
// are created during one round trip share the next.

const (
	// maxReplicationWait bounds the wait of a response.
	maxReplicationWait = 250 * time.Millisecond
	// Responses do not wait for replicationPause after a round trip that has timed out, or after maxSlowRoundTrips in a row that took
	// longer than slowRoundTrip. A fast one, or a node that appears, ends the pause.
	replicationPause  = 5 * time.Second
	slowRoundTrip     = 100 * time.Millisecond
	maxSlowRoundTrips = 3
	// maxPushesPerNode limits the unanswered calls to a node. Gossip delivers what it misses.
	maxPushesPerNode = 4
)

const replicationTask = "sticky session replication"

// sessionsNotStored is the response to rpcPushSessions from a node that lacks the zone.
const sessionsNotStored = "-"

// newSessionQueue holds the new sessions that wait for another node. The zero value is ready to use.
type newSessionQueue struct {
	mu             sync.Mutex
	next           map[string]*sessionBatch // by zone; a zone has a sender while it has an entry, which may be nil
	pushes         map[string]int           // unanswered calls, by node
	slowRoundTrips int
	pausedUntil    time.Time
}

// sessionBatch holds the sessions of one round trip.
type sessionBatch struct {
	sessions []sticky.Session
	released <-chan struct{} // closed when the responses may go on
	release  context.CancelFunc
}

// ReplicateSession implements lb.SessionReplicator.
func (s *sessionSync) ReplicateSession(zone string, session sticky.Session) {
	released, needsSender := s.newSessions.add(zone, session)
	if needsSender {
		go s.tasks.Do(replicationTask, func() { s.sendNewSessions(zone) })
	}
	if released != nil {
		<-released
	}
}

// add queues a session. released is nil if the response must not wait.
func (q *newSessionQueue) add(zone string, session sticky.Session) (released <-chan struct{}, needsSender bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next == nil {
		q.next = map[string]*sessionBatch{}
		q.pushes = map[string]int{}
	}
	batch, hasSender := q.next[zone]
	if batch == nil {
		ctx, cancel := context.WithTimeout(context.Background(), maxReplicationWait)
		batch = &sessionBatch{released: ctx.Done(), release: cancel}
		q.next[zone] = batch
	}
	if len(batch.sessions) == sticky.UpdateBatchSize {
		return nil, false
	}
	batch.sessions = append(batch.sessions, session)
	if time.Now().Before(q.pausedUntil) {
		return nil, !hasSender
	}
	return batch.released, !hasSender
}

// take returns the next batch of a zone. If it returns nil, the sender must end.
func (q *newSessionQueue) take(zone string) *sessionBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := q.next[zone]
	q.next[zone] = nil
	if batch == nil {
		delete(q.next, zone)
	}
	return batch
}

// recordRoundTrip begins or ends the pause. A failure that is fast has delayed nobody, and shows nothing about slow nodes.
func (q *newSessionQueue) recordRoundTrip(took time.Duration, isStored bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if took > slowRoundTrip {
		q.slowRoundTrips++
	} else if isStored {
		q.slowRoundTrips = 0
		q.pausedUntil = time.Time{}
	}
	if took >= maxReplicationWait || (took > slowRoundTrip && q.slowRoundTrips >= maxSlowRoundTrips) {
		q.pausedUntil = time.Now().Add(replicationPause)
	}
}

// resume ends the pause.
func (q *newSessionQueue) resume() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pausedUntil = time.Time{}
}

// beginPush reports whether a node may get another call, which must be followed by endPush.
func (q *newSessionQueue) beginPush(node string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.pushes[node] == maxPushesPerNode {
		return false
	}
	q.pushes[node]++
	return true
}

func (q *newSessionQueue) endPush(node string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pushes[node]--
	if q.pushes[node] == 0 {
		delete(q.pushes, node)
	}
}

// sendNewSessions sends the batches of a zone until there is none.
func (s *sessionSync) sendNewSessions(zone string) {
	for batch := s.newSessions.take(zone); batch != nil; batch = s.newSessions.take(zone) {
		s.tasks.Do(replicationTask, func() { // a panic must not leave the zone without a sender
			began := time.Now()
			isStored := s.pushToOwners(zone, batch.sessions)
			s.newSessions.recordRoundTrip(time.Since(began), isStored)
		})
		batch.release()
	}
}

// pushToOwners sends sessions to all nodes that should store them, and reports whether each is stored on one. It returns as soon as that is
// so, when all calls have ended, or after maxReplicationWait.
func (s *sessionSync) pushToOwners(zone string, list []sticky.Session) (isStored bool) {
	others := s.otherNodeIDs()
	byNode := s.groupByOwner(list, others)
	if len(others) < maxNodesForFullReplication { // in a larger cluster, only the owners would be asked for a session
		for _, node := range slices.Concat(s.nodeIDsNotInGossip(), s.liveNodes.recentlyDead()) {
			byNode[node] = list
		}
	}
	stored := make(chan []sticky.Session, len(byNode))
	pending := 0
	for node, sessions := range byNode {
		if !s.newSessions.beginPush(node) {
			continue
		}
		pending++
		go s.tasks.Do(replicationTask, func() {
			defer s.newSessions.endPush(node)
			stored <- s.pushNewSessions(node, zone, sessions)
		})
	}
	missing := make(map[sticky.SessionKey]bool, len(list))
	for _, session := range list {
		missing[session.Key] = true
	}
	timeout := time.After(maxReplicationWait)
	for ; pending > 0 && len(missing) > 0; pending-- {
		select {
		case sessions := <-stored:
			for _, session := range sessions {
				delete(missing, session.Key)
			}
		case <-timeout:
			return false
		}
	}
	return len(missing) == 0
}

// pushNewSessions sends sessions to a node, and returns those that it has stored.
func (s *sessionSync) pushNewSessions(node, zone string, list []sticky.Session) []sticky.Session {
	ctx, cancel := context.WithTimeout(context.Background(), sessionFlushTimeout)
	defer cancel()
	response, err := s.callPossiblyDeadNode(ctx, node, rpcPushSessions, gossip.EncodeSessions(zone, toGossipSessions(list)))
	if err != nil || string(response) == sessionsNotStored {
		return nil
	}
	return list
}
