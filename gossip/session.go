package gossip

import (
	"encoding/binary"
	"fmt"
	"time"
)

// Session is a learned sticky session as sent between nodes. It carries only a hash of the session ID, never the ID
// itself.
type Session struct {
	Key    [16]byte
	Server uint64 // the server's stable ID
	Seen   int64  // last use, in Unix nanoseconds; the newer one wins
}

// The hash of a session ID, the first 16 bytes of its SHA-256, is fixed for messageSessions. A different hash needs a
// new message kind and a new lookup RPC.
const (
	messageSessions       uint8 = 1
	sessionSize                 = 16 + 8 + 8
	maxSessionsPerMessage       = (maxMessageSize - 256) / sessionSize
	maxClockSkew                = 5 * time.Second // how far another node's clock may be ahead
)

// SendSessions queues sessions of a zone for the members with the given IDs; other IDs are ignored. Delivery is
// asynchronous, ordered and, unless the member is declared dead, reliable across reconnects. The error names the
// members whose queue is full. They get none of these sessions, and the call can be retried.
func (g *Gossip) SendSessions(to []string, zone string, list []Session) error {
	var messages []message
	for rest := list; len(rest) > 0; {
		chunk := rest[:min(len(rest), maxSessionsPerMessage)]
		rest = rest[len(chunk):]
		messages = append(messages, message{kind: messageSessions, payload: EncodeSessions(zone, chunk), numSessions: len(chunk)})
	}
	var full []string
	for _, s := range g.sendersTo(to) {
		if !s.queue.enqueue(messages, maxQueueBytes) {
			g.counts.sessionDrop.Add(uint64(len(list)))
			full = append(full, s.id.String())
		}
		s.ensureRunning()
	}
	if len(full) > 0 {
		return fmt.Errorf("gossip: no room to send sessions of zone %q to %v; may be tried again", zone, full)
	}
	return nil
}

// EncodeSessions encodes sessions of a zone in the wire format.
func EncodeSessions(zone string, list []Session) []byte {
	b := appendText(make([]byte, 0, 2+len(zone)+len(list)*sessionSize), zone)
	for _, s := range list {
		b = append(b, s.Key[:]...)
		b = binary.BigEndian.AppendUint64(b, s.Server)
		b = binary.BigEndian.AppendUint64(b, uint64(s.Seen))
	}
	return b
}

// DecodeSessions parses the output of EncodeSessions. It clamps timestamps too far in the future, so that a wrong clock
// cannot make a session impossible to update.
func DecodeSessions(b []byte, now time.Time) (zone string, list []Session, err error) {
	r := reader{rest: b}
	zone = r.text()
	if r.failed || len(r.rest)%sessionSize != 0 {
		return "", nil, errMalformed
	}
	latest := now.Add(maxClockSkew).UnixNano()
	list = make([]Session, 0, len(r.rest)/sessionSize)
	for r.more() {
		var s Session
		copy(s.Key[:], r.next(len(s.Key)))
		s.Server, s.Seen = r.uint64(), min(int64(r.uint64()), latest)
		list = append(list, s)
	}
	return zone, list, r.finish()
}
