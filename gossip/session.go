package gossip

import (
	"encoding/binary"
	"fmt"
	"time"
)

// StickySession is a learned sticky session as sent between nodes. It carries only a hash of the session ID, never the ID
// itself.
type StickySession struct {
	Key    [16]byte
	Server uint64 // stable ID of the upstream server that the session sticks to
	Seen   int64  // time of last use, in Unix nanoseconds; of two copies of a session, the newer wins
}

// A messageKindSessions message identifies a sticky session by the first 16 bytes of the SHA-256 of its ID. Changing
// that hash requires a new message kind and a new RPC for looking up sessions.
const (
	messageKindSessions   uint8 = 1
	encodedSessionSize          = 16 + 8 + 8
	maxSessionsPerMessage       = (maxMessageSize - 256) / encodedSessionSize
	maxClockSkew                = 5 * time.Second // how far in the future a sticky session's timestamp from another node may be
)

// SendSessions queues sessions of a zone for the members with the given IDs; other IDs are ignored. Delivery is
// asynchronous, ordered and, unless the member is declared dead, reliable across reconnects. The error names the
// members whose queue is full. They get none of these sessions, and the call can be retried.
func (g *Gossip) SendSessions(to []string, zone string, list []StickySession) error {
	var messages []queuedMessage
	for rest := list; len(rest) > 0; {
		chunk := rest[:min(len(rest), maxSessionsPerMessage)]
		rest = rest[len(chunk):]
		messages = append(messages, queuedMessage{kind: messageKindSessions, payload: EncodeSessions(zone, chunk), numSessions: len(chunk)})
	}
	var full []string
	for _, s := range g.sendersTo(to) {
		if !s.queue.enqueue(messages, maxSendQueueBytes) {
			g.counters.sessionsDropped.Add(uint64(len(list)))
			full = append(full, s.memberID.String())
		}
		s.ensureRunning()
	}
	if len(full) > 0 {
		return fmt.Errorf("gossip: cannot send sticky sessions of zone %q to nodes %v: send queue is full", zone, full)
	}
	return nil
}

// EncodeSessions encodes sessions of a zone in the wire format.
func EncodeSessions(zone string, list []StickySession) []byte {
	b := appendShortString(make([]byte, 0, 2+len(zone)+len(list)*encodedSessionSize), zone)
	for _, s := range list {
		b = append(b, s.Key[:]...)
		b = binary.BigEndian.AppendUint64(b, s.Server)
		b = binary.BigEndian.AppendUint64(b, uint64(s.Seen))
	}
	return b
}

// DecodeSessions parses the output of EncodeSessions. It clamps timestamps too far in the future, so that a wrong clock
// cannot make a session impossible to update.
func DecodeSessions(b []byte, now time.Time) (zone string, list []StickySession, err error) {
	r := wireReader{unread: b}
	zone = r.shortString()
	if r.failed || len(r.unread)%encodedSessionSize != 0 {
		return "", nil, errMalformed
	}
	latest := now.Add(maxClockSkew).UnixNano()
	list = make([]StickySession, 0, len(r.unread)/encodedSessionSize)
	for r.hasMore() {
		var s StickySession
		copy(s.Key[:], r.nextBytes(len(s.Key)))
		s.Server = r.uint64()
		s.Seen = min(int64(r.uint64()), latest)
		list = append(list, s)
	}
	return zone, list, r.finish()
}
