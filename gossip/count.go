package gossip

import (
	"encoding/binary"
	"time"
)

// Count is how many requests of one key a node has let in since it told the last time. The key stands for a value: package zone makes it.
type Count struct {
	Key [16]byte
	N   uint32
}

const (
	messageCounts uint8 = 2
	countsAtOnce        = (messageLimit - 256) / (16 + binary.MaxVarintLen32)
	countsWaiting       = 256 << 10 // bytes; in a queue that is longer counts would come too late
	countsLate          = 2 * time.Second
)

// SendCounts tells members, given by their ids, what this node has let in by the limits of a zone. It comes once or, where
// a member cannot be reached within two seconds or much waits for it, not at all.
func (g *Gossip) SendCounts(to []string, zone string, list []Count) {
	var messages []message
	late, timestamp := time.Now().Add(countsLate), g.timestamp()
	for rest := list; len(rest) > 0; {
		some := rest[:min(len(rest), countsAtOnce)]
		rest = rest[len(some):]
		messages = append(messages, message{kind: messageCounts, payload: encodeCounts(zone, some), late: late, timestamp: timestamp})
	}
	for _, s := range g.sendersTo(to) {
		s.queue.put(messages, countsWaiting)
		s.need()
	}
}

func encodeCounts(zone string, list []Count) []byte {
	b := appendText(make([]byte, 0, 2+len(zone)+len(list)*(16+2)), zone)
	for _, c := range list {
		b = binary.AppendUvarint(append(b, c.Key[:]...), uint64(c.N))
	}
	return b
}

// decodeCounts is the counterpart of encodeCounts.
func decodeCounts(b []byte) (zone string, list []Count, err error) {
	r := reader{rest: b}
	zone = r.text()
	for r.more() {
		var c Count
		copy(c.Key[:], r.take(len(c.Key)))
		n := r.uvarint()
		if c.N = uint32(n); uint64(c.N) != n {
			return "", nil, errMalformed
		}
		list = append(list, c)
	}
	return zone, list, r.done()
}
