package gossip

import (
	"encoding/binary"
	"time"
)

// RateLimitCount is the number of requests that a node has admitted for one rate limit key since it last sent its
// counts. Package lb/limit/zone derives the fixed-size Key from the value of the rate limit key.
type RateLimitCount struct {
	Key [16]byte
	N   uint32
}

const (
	messageKindRateLimitCounts   uint8 = 2
	maxRateLimitCountsPerMessage       = (maxMessageSize - 256) / (16 + binary.MaxVarintLen32)
	maxRateLimitQueueBytes             = 256 << 10 // rate limit counts are dropped above this queue size, since they would arrive too late to be useful
	rateLimitCountTTL                  = 2 * time.Second
)

// SendRateLimitCounts sends this node's rate limit counts for a zone to the members with the given IDs. Delivery is at most
// once: counts are dropped if a member is unreachable for two seconds or its queue is too long.
func (g *Gossip) SendRateLimitCounts(to []string, zone string, list []RateLimitCount) {
	var messages []queuedMessage
	expires := time.Now().Add(rateLimitCountTTL)
	timestamp := g.timestampFrame()
	for rest := list; len(rest) > 0; {
		chunk := rest[:min(len(rest), maxRateLimitCountsPerMessage)]
		rest = rest[len(chunk):]
		messages = append(messages, queuedMessage{
			kind:           messageKindRateLimitCounts,
			payload:        encodeRateLimitCounts(zone, chunk),
			expires:        expires,
			timestampFrame: timestamp,
		})
	}
	for _, s := range g.sendersTo(to) {
		s.queue.enqueue(messages, maxRateLimitQueueBytes)
		s.ensureRunning()
	}
}

func encodeRateLimitCounts(zone string, list []RateLimitCount) []byte {
	b := appendShortString(make([]byte, 0, 2+len(zone)+len(list)*(16+2)), zone)
	for _, c := range list {
		b = binary.AppendUvarint(append(b, c.Key[:]...), uint64(c.N))
	}
	return b
}

// decodeRateLimitCounts parses the output of encodeRateLimitCounts.
func decodeRateLimitCounts(b []byte) (zone string, list []RateLimitCount, err error) {
	r := wireReader{unread: b}
	zone = r.shortString()
	for r.hasMore() {
		var c RateLimitCount
		copy(c.Key[:], r.nextBytes(len(c.Key)))
		n := r.uvarint()
		c.N = uint32(n)
		if uint64(c.N) != n {
			return "", nil, errMalformed
		}
		list = append(list, c)
	}
	return zone, list, r.finish()
}
