package gossip

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	maxPacketSize  = 1150 // payload bytes; a longer packet could be fragmented
	maxBurst       = 32   // records sent by packet per burstWindow
	burstWindow    = 200 * time.Millisecond
	retransmitMult = 4 // a record is piggybacked retransmitMult * ceil(log10(nodes+1)) times
)

// broadcast is a record queued for piggybacking.
type broadcast struct {
	writer nodeID
	boot   uint64
	entry
	transmits int // how often it has been piggybacked
}

// broadcastQueue holds the records to be sent in packets, keeping the newest for each writer and slot. It accepts
// maxBurst records per window, which bounds its size; the rest go by stream. It is safe for concurrent use.
//
// It packs many records into one message. memberlist.TransmitLimitedQueue, with one message per record, takes four
// times the CPU time for a burst of 1,000 reports among 50 nodes.
type broadcastQueue struct {
	mu          sync.Mutex
	queued      []*broadcast
	immediate   []batch // not sent yet
	windowStart time.Time
	windowCount int
	nodes       int // cluster size
}

// add queues the records of a batch, or rejects the whole batch if the burst limit is exceeded. With immediate they are
// sent at once; otherwise they are only piggybacked.
func (q *broadcastQueue) add(b batch, now time.Time, immediate bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if now.Sub(q.windowStart) > burstWindow {
		q.windowStart, q.windowCount = now, 0
	}
	if urgent := b.isUrgent(); urgent && q.windowCount+len(b.entries) > maxBurst {
		q.windowCount = maxBurst
		return false
	} else if urgent {
		q.windowCount += len(b.entries)
	} else {
		immediate = false
	}
	for _, e := range b.entries {
		q.queued = slices.DeleteFunc(q.queued, func(r *broadcast) bool { return r.writer == b.writer && r.slot == e.slot })
		q.queued = append(q.queued, &broadcast{writer: b.writer, boot: b.boot, entry: e})
	}
	if immediate {
		q.immediate = append(q.immediate, b)
	}
	return true
}

// isUrgent reports whether a batch contains anything but applied indexes. All nodes publish those after every change,
// so they are only piggybacked; among 50 nodes they would otherwise be nearly all of the traffic.
func (b batch) isUrgent() bool {
	return slices.ContainsFunc(b.entries, func(e entry) bool { return e.kind != kindApplied })
}

// popImmediate removes and returns the batches that are to be sent at once.
func (q *broadcastQueue) popImmediate() []batch {
	q.mu.Lock()
	defer q.mu.Unlock()
	immediate := q.immediate
	q.immediate = nil
	return immediate
}

// setNodes sets the cluster size. If this node is alone, the queue is cleared.
func (q *broadcastQueue) setNodes(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.nodes = n
	if n <= 1 {
		q.queued, q.immediate = nil, nil
	}
}

// piggyback returns messages to append to an outgoing packet. Their total size, including overhead for each, is at most
// limit. The least transmitted records come first.
func (q *broadcastQueue) piggyback(overhead, limit int) (messages [][]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queued) == 0 {
		return nil
	}
	slices.SortStableFunc(q.queued, func(a, b *broadcast) int { return cmp.Compare(a.transmits, b.transmits) })
	free := min(limit, maxPacketSize)
	batches := map[nodeID]*batch{}
	var order []nodeID
	for _, r := range q.queued {
		need := entrySize(r.entry)
		b := batches[r.writer]
		if b == nil || b.boot != r.boot {
			need += overhead + packetHeaderSize
		}
		if need > free || b != nil && b.boot != r.boot {
			continue
		}
		if b == nil {
			b = &batch{writer: r.writer, boot: r.boot}
			batches[r.writer], order = b, append(order, r.writer)
		}
		free -= need
		b.entries = append(b.entries, r.entry)
		r.transmits++
	}
	maxTransmits := retransmitMult * int(math.Ceil(math.Log10(float64(q.nodes+1))))
	q.queued = slices.DeleteFunc(q.queued, func(r *broadcast) bool { return r.transmits >= maxTransmits })
	for _, id := range order {
		messages = append(messages, batches[id].encode())
	}
	return messages
}

// encodePackets packs batches into as few messages as possible, with one writer per message.
func encodePackets(batches []batch) (messages [][]byte) {
	for _, b := range batches {
		size, from := packetHeaderSize, 0
		for i, e := range b.entries {
			if size += entrySize(e); size > maxPacketSize {
				messages = append(messages, batch{b.writer, b.boot, b.entries[from:i]}.encode())
				size, from = packetHeaderSize+entrySize(e), i
			}
		}
		messages = append(messages, batch{b.writer, b.boot, b.entries[from:]}.encode())
	}
	return messages
}

// coalesce merges adjacent batches of the same writer and run, so that they need fewer packets.
func coalesce(batches []batch) (out []batch) {
	for _, b := range batches {
		last := len(out) - 1
		if last >= 0 && out[last].writer == b.writer && out[last].boot == b.boot {
			out[last].entries = slices.Concat(out[last].entries, b.entries)
			continue
		}
		out = append(out, b)
	}
	return out
}
