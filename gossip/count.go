package gossip

import (
	"encoding/binary"
	"time"
)

// Count is the number of requests that a node has admitted for one rate limit key since its last update. Package zone
// derives Key from the key's value.
type Count struct {
	Key [16]byte
	N   uint32
}

const (
	messageCounts       uint8 = 2
	maxCountsPerMessage       = (maxMessageSize - 256) / (16 + binary.MaxVarintLen32)
	maxCountQueueBytes        = 256 << 10 // with a longer queue, counts would arrive too late
	countTTL                  = 2 * time.Second
)

// SendCounts sends this node's rate limit counts for a zone to the members with the given IDs. Delivery is at most
// once: counts are dropped if a member is unreachable for two seconds or its queue is too long.
func (g *Gossip) SendCounts(to []string, zone string, list []Count) {
	var messages []message
	expires, timestamp := time.Now().Add(countTTL), g.timestamp()
	for rest := list; len(rest) > 0; {
		chunk := rest[:min(len(rest), maxCountsPerMessage)]
		rest = rest[len(chunk):]
		messages = append(messages, message{kind: messageCounts, payload: encodeCounts(zone, chunk), expires: expires, timestamp: timestamp})
	}
	for _, s := range g.sendersTo(to) {
		s.queue.enqueue(messages, maxCountQueueBytes)
		s.ensureRunning()
	}
}

func encodeCounts(zone string, list []Count) []byte {
	b := appendText(make([]byte, 0, 2+len(zone)+len(list)*(16+2)), zone)
	for _, c := range list {
		b = binary.AppendUvarint(append(b, c.Key[:]...), uint64(c.N))
	}
	return b
}

// decodeCounts parses the output of encodeCounts.
func decodeCounts(b []byte) (zone string, list []Count, err error) {
	r := reader{rest: b}
	zone = r.text()
	for r.more() {
		var c Count
		copy(c.Key[:], r.next(len(c.Key)))
		n := r.uvarint()
		if c.N = uint32(n); uint64(c.N) != n {
			return "", nil, errMalformed
		}
		list = append(list, c)
	}
	return zone, list, r.finish()
}
