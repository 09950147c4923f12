package gossip

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	maxPacketSize          = 1150 // payload bytes; a longer packet could be fragmented
	maxUDPRecordsPerWindow = 32   // maximum records sent by UDP per udpRateLimitWindow
	udpRateLimitWindow     = 200 * time.Millisecond
	retransmitMult         = 4 // a record is piggybacked on retransmitMult * ceil(log10(nodes+1)) outgoing packets
	// maxAppliedIndexTransmits applies in a large cluster instead. Every node publishes its index after each change, and anti-entropy
	// delivers the few that get lost.
	maxAppliedIndexTransmits = 3
)

// queuedRecord is a gossip record waiting to be piggybacked on outgoing UDP packets.
type queuedRecord struct {
	originNode      nodeID
	originBootCount uint64
	recordEntry
	transmitCount int // number of outgoing packets that have carried the record
}

// broadcastQueue holds the records to be sent in UDP packets, keeping the newest for each publishing node, kind and
// key. It accepts maxUDPRecordsPerWindow records per udpRateLimitWindow, which bounds its size; the rest are sent over TCP streams.
// It is safe for concurrent use.
//
// It replaces memberlist.TransmitLimitedQueue in order to pack many records into one message. With one message per
// record, a burst of 1,000 health reports among 50 nodes takes four times the CPU time.
type broadcastQueue struct {
	mu                   sync.Mutex
	piggybackRecords     []*queuedRecord
	immediateBatches     []recordBatch // batches waiting to be sent in their own packets
	rateLimitWindowStart time.Time
	recordsSentInWindow  int
	clusterSize          int
}

// add queues the records of a batch, or rejects the whole batch if the burst limit is exceeded. With immediate they are
// sent at once; otherwise they are only piggybacked.
func (q *broadcastQueue) add(b recordBatch, now time.Time, immediate bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if now.Sub(q.rateLimitWindowStart) > udpRateLimitWindow {
		q.rateLimitWindowStart = now
		q.recordsSentInWindow = 0
	}
	if urgent := b.needsImmediateSend(); urgent && q.recordsSentInWindow+len(b.entries) > maxUDPRecordsPerWindow {
		q.recordsSentInWindow = maxUDPRecordsPerWindow
		return false
	} else if urgent {
		q.recordsSentInWindow += len(b.entries)
	} else {
		immediate = false
	}
	for _, e := range b.entries {
		q.piggybackRecords = slices.DeleteFunc(q.piggybackRecords, func(r *queuedRecord) bool {
			return r.originNode == b.originNode && r.recordKindAndKey == e.recordKindAndKey
		})
		q.piggybackRecords = append(q.piggybackRecords, &queuedRecord{originNode: b.originNode, originBootCount: b.originBootCount, recordEntry: e})
	}
	if immediate {
		q.immediateBatches = append(q.immediateBatches, b)
	}
	return true
}

// needsImmediateSend reports whether a batch contains any record other than an applied Raft index. Every node publishes its index
// after each change, so those records are only piggybacked on other packets; among 50 nodes they would otherwise be
// nearly all of the traffic.
func (b recordBatch) needsImmediateSend() bool {
	return slices.ContainsFunc(b.entries, func(e recordEntry) bool { return e.kind != kindAppliedIndex })
}

// popImmediateBatches removes and returns the batches that are to be sent at once.
func (q *broadcastQueue) popImmediateBatches() []recordBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	immediate := q.immediateBatches
	q.immediateBatches = nil
	return immediate
}

// setClusterSize records the number of cluster nodes. If this node is alone, it drops all queued records.
func (q *broadcastQueue) setClusterSize(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.clusterSize = n
	if n <= 1 {
		q.piggybackRecords = nil
		q.immediateBatches = nil
	}
}

// piggybackMessages returns messages to append to an outgoing packet. Their total size, including overhead for each, is at most
// limit. The least transmitted records come first.
func (q *broadcastQueue) piggybackMessages(overhead, limit int) (messages [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.piggybackRecords) == 0 {
		return nil
	}
	slices.SortStableFunc(q.piggybackRecords, func(a, b *queuedRecord) int { return cmp.Compare(a.transmitCount, b.transmitCount) })
	free := min(limit, maxPacketSize)
	batches := map[nodeID]*recordBatch{}
	var order []nodeID
	for _, r := range q.piggybackRecords {
		need := entrySize(r.recordEntry)
		b := batches[r.originNode]
		if b == nil || b.originBootCount != r.originBootCount {
			need += overhead + packetHeaderSize
		}
		if need > free || (b != nil && b.originBootCount != r.originBootCount) {
			continue
		}
		if b == nil {
			b = &recordBatch{originNode: r.originNode, originBootCount: r.originBootCount}
			batches[r.originNode] = b
			order = append(order, r.originNode)
		}
		free -= need
		b.entries = append(b.entries, r.recordEntry)
		r.transmitCount++
	}
	maxTransmits := retransmitMult * int(math.Ceil(math.Log10(float64(q.clusterSize+1))))
	q.piggybackRecords = slices.DeleteFunc(q.piggybackRecords, func(r *queuedRecord) bool {
		if r.kind == kindAppliedIndex && q.clusterSize > maxFullMeshNodes {
			return r.transmitCount >= maxAppliedIndexTransmits
		}
		return r.transmitCount >= maxTransmits
	})
	for _, id := range order {
		messages = append(messages, batches[id].encode())
	}
	return messages
}

// encodePackets packs batches into as few messages as possible. Each message holds records from one publishing node.
func encodePackets(batches []recordBatch) (messages [][]byte) {
	for _, b := range batches {
		size := packetHeaderSize
		from := 0
		for i, e := range b.entries {
			size += entrySize(e)
			if size > maxPacketSize {
				messages = append(messages, recordBatch{b.originNode, b.originBootCount, b.entries[from:i]}.encode())
				size = packetHeaderSize + entrySize(e)
				from = i
			}
		}
		messages = append(messages, recordBatch{b.originNode, b.originBootCount, b.entries[from:]}.encode())
	}
	return messages
}

// coalesceBatches merges adjacent batches with the same publishing node and boot number, so that they need fewer
// packets.
func coalesceBatches(batches []recordBatch) (out []recordBatch) {
	for _, b := range batches {
		last := len(out) - 1
		if last >= 0 && out[last].originNode == b.originNode && out[last].originBootCount == b.originBootCount {
			out[last].entries = slices.Concat(out[last].entries, b.entries)
			continue
		}
		out = append(out, b)
	}
	return out
}
