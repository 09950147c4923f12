package statesync

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/weir-lb/weir/config"
)

// recordKindReach is the gossip record with a node's reachRecord. Its key is 0.
const recordKindReach = 21

// These limits make a reachRecord fit gossip.MaxRecordValueSize.
const (
	maxFailedPerRecord  = 11
	maxReachedPerRecord = 20
)

// upstreamHash identifies an upstream in gossip. Nodes never send addresses to probe: each takes them from its own configuration.
type upstreamHash uint32

func hashUpstream(key config.UpstreamKey) upstreamHash {
	return upstreamHash(crc32.ChecksumIEEE([]byte(key)))
}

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
