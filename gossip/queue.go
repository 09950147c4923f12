package gossip

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"
)

const (
	maxQueueBytes  = 4 << 20 // per member: about 120,000 sessions
	maxMessageSize = 32 << 10
)

// message is a message to one member. It is kept until it is acknowledged.
type message struct {
	seq         uint64 // sequence number, per member
	kind        uint8
	payload     []byte
	numSessions int
	expires     time.Time // zero if it never expires

	timestamp []byte // optional frameTime to send before it
}

func (m *message) encode() []byte {
	f := append(binary.AppendUvarint(newFrame(frameMessage), m.seq), m.kind)
	return finishFrame(append(f, m.payload...))
}

// sendQueue holds the outgoing messages for one member, in order. Unacknowledged messages are resent after a reconnect.
// It is safe for concurrent use.
type sendQueue struct {
	mu       sync.Mutex
	messages []message
	sent     int // number of messages sent on the current connection
	bytes    int
	lastSeq  uint64
}

// enqueue numbers and appends the messages. It appends none and returns false if the queue would exceed limit bytes.
func (q *sendQueue) enqueue(messages []message, limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	total := 0
	for _, m := range messages {
		total += len(m.payload)
	}
	if q.bytes+total > limit {
		return false
	}
	q.bytes += total
	for _, m := range messages {
		q.lastSeq++
		m.seq = q.lastSeq
		q.messages = append(q.messages, m)
	}
	return true
}

// nextFrames returns the next frames that have not been sent on the current connection.
func (q *sendQueue) nextFrames() (frames [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for size := 0; q.sent < len(q.messages) && size < maxDeltaSize; q.sent++ {
		m := &q.messages[q.sent]
		if m.timestamp != nil {
			frames = append(frames, m.timestamp)
		}
		f := m.encode()
		frames = append(frames, f)
		size += len(f)
	}
	return frames
}

// acknowledge drops all messages up to seq and returns the number of sessions in them.
func (q *sendQueue) acknowledge(seq uint64) (sessions int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := 0
	for n < len(q.messages) && q.messages[n].seq <= seq {
		q.bytes -= len(q.messages[n].payload)
		sessions += q.messages[n].numSessions
		n++
	}
	q.messages = q.messages[n:]
	q.sent = max(q.sent-n, 0)
	return sessions
}

// resume restarts sending on a new connection whose receiver has all messages up to seq, and drops expired messages. It
// returns the number of sessions acknowledged.
func (q *sendQueue) resume(seq uint64) (sessions int) {
	sessions = q.acknowledge(seq)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sent = 0
	now := time.Now()
	q.messages = slices.DeleteFunc(q.messages, func(m message) bool {
		expired := !m.expires.IsZero() && now.After(m.expires)
		if expired {
			q.bytes -= len(m.payload)
		}
		return expired
	})
	return sessions
}

// hasUnacked reports whether any message is unacknowledged.
func (q *sendQueue) hasUnacked() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.messages) > 0
}

// clear drops all messages and returns the number of sessions in them.
func (q *sendQueue) clear() (sessions int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	sessions = q.pendingSessionsLocked()
	q.messages, q.sent, q.bytes = nil, 0, 0
	return sessions
}

// pendingSessions returns the number of unacknowledged sessions.
func (q *sendQueue) pendingSessions() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.pendingSessionsLocked()
}

// pendingSessionsLocked is like pendingSessions, but q.mu must be held.
func (q *sendQueue) pendingSessionsLocked() (sessions int) {
	for _, p := range q.messages {
		sessions += p.numSessions
	}
	return sessions
}

// receiveTracker records the last message received from each member's run, to detect duplicates.
type receiveTracker struct {
	mu   sync.Mutex
	last map[nodeID]version
}

// lastSeq returns the sequence number of the last message from a member's run.
func (i *receiveTracker) lastSeq(id nodeID, boot uint64) uint64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	if m := i.last[id]; m.boot == boot {
		return m.seq
	}
	return 0
}

// accept records a message and reports whether it is new.
func (i *receiveTracker) accept(id nodeID, m version) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	known := i.last[id]
	if !known.before(m) {
		return false
	}
	i.last[id] = m
	return true
}

// retain drops the members for which known returns false.
func (i *receiveTracker) retain(known func(nodeID) bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for id := range i.last {
		if !known(id) {
			delete(i.last, id)
		}
	}
}
