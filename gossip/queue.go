package gossip

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"
)

const (
	queueLimit   = 4 << 20 // bytes that wait for one member: about 120,000 sessions
	messageLimit = 32 << 10
)

// message is something for one member, kept until it is acknowledged.
type message struct {
	seq     uint64 // its number among those for the member
	kind    uint8
	payload []byte
	size    int       // in sessions
	late    time.Time // when it is of no use any more; zero: never

	timestamp []byte // a frameTime that is sent before it; nil: none
}

func (m *message) encode() []byte {
	f := append(binary.AppendUvarint(frame(frameMessage), m.seq), m.kind)
	return seal(append(f, m.payload...))
}

// sendQueue holds what is on its way to one member, in order. What has not been acknowledged is sent again after a broken
// connection. It may be used by many goroutines.
type sendQueue struct {
	mu       sync.Mutex
	messages []message
	sent     int // how many of them are with the connection in use
	bytes    int
	last     uint64
}

// put adds messages, or none of them if more than limit bytes would wait then. It gives them their numbers.
func (q *sendQueue) put(messages []message, limit int) bool {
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
		q.last++
		m.seq = q.last
		q.messages = append(q.messages, m)
	}
	return true
}

// take returns some frames that the connection in use has not been given yet.
func (q *sendQueue) take() (frames [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for size := 0; q.sent < len(q.messages) && size < deltaLimit; q.sent++ {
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

// acknowledge lets go of all messages up to one, and tells how many sessions that were.
func (q *sendQueue) acknowledge(seq uint64) (sessions int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := 0
	for n < len(q.messages) && q.messages[n].seq <= seq {
		q.bytes -= len(q.messages[n].payload)
		sessions += q.messages[n].size
		n++
	}
	q.messages = q.messages[n:]
	q.sent = max(q.sent-n, 0)
	return sessions
}

// resume begins anew on another connection, whose other end has all messages up to one, and
// without what has become late. It tells how many sessions that has acknowledged.
func (q *sendQueue) resume(seq uint64) (sessions int) {
	sessions = q.acknowledge(seq)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sent = 0
	now := time.Now()
	q.messages = slices.DeleteFunc(q.messages, func(m message) bool {
		late := !m.late.IsZero() && now.After(m.late)
		if late {
			q.bytes -= len(m.payload)
		}
		return late
	})
	return sessions
}

// waits reports whether something has not been acknowledged.
func (q *sendQueue) waits() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.messages) > 0
}

// clear drops all and tells how many sessions that were.
func (q *sendQueue) clear() (sessions int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	sessions = q.held()
	q.messages, q.sent, q.bytes = nil, 0, 0
	return sessions
}

// sessions tells how many have not been acknowledged.
func (q *sendQueue) sessions() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.held()
}

// held is sessions; the lock is held.
func (q *sendQueue) held() (sessions int) {
	for _, p := range q.messages {
		sessions += p.size
	}
	return sessions
}

// received remembers the last message of each member's run, so that one that comes again is told from a new one.
type received struct {
	mu   sync.Mutex
	last map[nodeID]version
}

// lastOf is the number of the last message of a run.
func (i *received) lastOf(id nodeID, boot uint64) uint64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	if m := i.last[id]; m.boot == boot {
		return m.seq
	}
	return 0
}

// accept notes a message and reports whether it is new.
func (i *received) accept(id nodeID, m version) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	known := i.last[id]
	if !known.before(m) {
		return false
	}
	i.last[id] = m
	return true
}

// keep forgets all members that are not among those known.
func (i *received) keep(known func(nodeID) bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for id := range i.last {
		if !known(id) {
			delete(i.last, id)
		}
	}
}
