package reach

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/weir-lb/weir/config"
)

// The kinds of the gossip records with a node's reachRecord and usageRecord. Their key is 0.
const (
	RecordKind      = 21
	usageRecordKind = 22
)

// These limits make the records fit gossip.MaxRecordValueSize.
const (
	maxFailedPerRecord  = 11
	maxReachedPerRecord = 20
	maxUsesPerRecord    = 21
)

// upstreamHash identifies an upstream in gossip. Nodes never send addresses to probe: each takes them from its own configuration.
type upstreamHash uint32

func hashUpstream(key config.UpstreamKey) upstreamHash {
	return upstreamHash(crc32.ChecksumIEEE([]byte(key)))
}

// hashPrimaries identifies the primary servers of an upstream. A node that has only backups asks about those.
func hashPrimaries(key config.UpstreamKey) upstreamHash { return hashUpstream(key + " primaries") }

// reachRecord holds the probe results that a node publishes.
type reachRecord struct {
	failed  []upstreamHash // it reaches no server of these, and asks the other nodes to try
	reached []upstreamHash // those of the other nodes' failed upstreams that it reaches
}

// encode returns the number of failed upstreams, followed by both lists. It drops what does not fit.
func (r reachRecord) encode() []byte {
	if len(r.failed)+len(r.reached) == 0 {
		return nil
	}
	failed := r.failed[:min(len(r.failed), maxFailedPerRecord)]
	reached := r.reached[:min(len(r.reached), maxReachedPerRecord)]
	b := []byte{byte(len(failed))}
	for _, list := range [][]upstreamHash{failed, reached} {
		for _, h := range list {
			b = binary.BigEndian.AppendUint32(b, uint32(h))
		}
	}
	return b
}

// decodeReachRecord parses the output of encode. It ignores an incomplete hash.
func decodeReachRecord(b []byte) (r reachRecord) {
	for at := 1; at+4 <= len(b); at += 4 {
		h := upstreamHash(binary.BigEndian.Uint32(b[at:]))
		if len(r.failed) < int(b[0]) {
			r.failed = append(r.failed, h)
		} else {
			r.reached = append(r.reached, h)
		}
	}
	return r
}

// usageRecord holds the usage that a node publishes.
type usageRecord struct {
	total     usage
	upstreams []usageEntry
}

type usageEntry struct {
	hash upstreamHash
	usage
}

// The sizes of an encoded usage and usageEntry.
const (
	usageSize      = 2
	usageEntrySize = 4 + usageSize
)

// countSteps is the number of encoded values in which a count doubles. Coarse steps keep a steady load from changing the record.
const countSteps = 4

func appendUsage(b []byte, u usage) []byte {
	encode := func(count float64) byte { return byte(min(math.Round(countSteps*math.Log2(1+count)), math.MaxUint8)) }
	return append(b, encode(u.Use), encode(u.Served))
}

func decodeUsage(b []byte) usage {
	decode := func(step byte) float64 { return math.Exp2(float64(step)/countSteps) - 1 }
	return usage{Use: decode(b[0]), Served: decode(b[1])}
}

// encode returns the total, followed by the upstreams. It drops what does not fit.
func (r usageRecord) encode() []byte {
	b := appendUsage(nil, r.total)
	for _, entry := range r.upstreams[:min(len(r.upstreams), maxUsesPerRecord)] {
		b = appendUsage(binary.BigEndian.AppendUint32(b, uint32(entry.hash)), entry.usage)
	}
	return b
}

// decodeUsageRecord parses the output of encode. It ignores an incomplete entry.
func decodeUsageRecord(b []byte) (r usageRecord) {
	if len(b) < usageSize {
		return r
	}
	r.total = decodeUsage(b)
	for b = b[usageSize:]; len(b) >= usageEntrySize; b = b[usageEntrySize:] {
		r.upstreams = append(r.upstreams, usageEntry{hash: upstreamHash(binary.BigEndian.Uint32(b)), usage: decodeUsage(b[4:])})
	}
	return r
}
