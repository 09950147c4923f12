package stats

import (
	"encoding/binary"
	"time"
)

// CompactCounts is the form in which Counts are stored and sent to other nodes and processes. The field names are part
// of the upgrade and RPC formats (docs/internals/formats.md).
type CompactCounts struct {
	Classes        [6]uint64      `json:"classes" wire:"Classes"`
	Received       uint64         `json:"received" wire:"Received"`
	Sent           uint64         `json:"sent" wire:"Sent"`
	FailedAttempts uint64         `json:"failed_attempts" wire:"FailedAttempts"`
	Latency        CompactLatency `json:"latency" wire:"Latency"`
	Limited        uint64         `json:"limited,omitempty" wire:"Limited"`
	Exceptions     Exceptions     `json:"exceptions,omitzero"`
}

// CompactLatency holds the latencies of CompactCounts. Histogram may be missing, as in the older parts of the history.
type CompactLatency struct {
	Buckets   CoarseBuckets `json:"buckets" wire:"Buckets"`
	SumMicros uint64        `json:"sum_us" wire:"SumMicros"`
	Histogram []byte        `json:"histogram,omitempty" wire:"Histogram"` // the result of Histogram.Encode
}

// Requests returns the number of finished requests.
func (c *CompactCounts) Requests() uint64 { return sum(c.Classes[:]) }

// Errors returns the number of 5xx responses.
func (c *CompactCounts) Errors() uint64 { return c.Classes[5] }

// Failed returns the number of requests that are outcome.Failed.
func (c *CompactCounts) Failed() uint64 { return c.Exceptions.failed(c.Errors()) }

// Compact returns c in the form for storing and sending.
func (c *Counts) Compact() CompactCounts {
	return CompactCounts{
		Classes:        c.Classes,
		Received:       c.Received,
		Sent:           c.Sent,
		FailedAttempts: c.FailedAttempts,
		Limited:        c.Limited,
		Exceptions:     c.Exceptions,
		Latency:        CompactLatency{Buckets: c.Latency.Coarse(), SumMicros: c.LatencySumMicros, Histogram: c.Latency.Encode()},
	}
}

// Expand reverses Counts.Compact. If c has only coarse buckets, their samples are placed in the middle of each.
func (c *CompactCounts) Expand() *Counts {
	var counts Counts // on the caller's stack, as long as this function is small enough to be inlined
	c.expandInto(&counts)
	return &counts
}

func (c *CompactCounts) expandInto(counts *Counts) {
	counts.Classes = c.Classes
	counts.Received = c.Received
	counts.Sent = c.Sent
	counts.FailedAttempts = c.FailedAttempts
	counts.Limited = c.Limited
	counts.Exceptions = c.Exceptions
	counts.LatencySumMicros = c.Latency.SumMicros
	if counts.Latency.Decode(c.Latency.Histogram) {
		return
	}
	var lower time.Duration
	for i, upper := range CoarseBounds {
		if n := c.Latency.Buckets[i]; n > 0 {
			counts.Latency.Record((lower+upper)/2, n)
		}
		lower = upper
	}
	counts.Latency.Record(lower+1, c.Latency.Buckets[len(CoarseBounds)])
}

// packedCounts holds Counts as varints, in a third of the memory of a CompactCounts. It never leaves the process. The zero
// value has no counts.
type packedCounts string

func packCounts(c *Counts) packedCounts {
	var data []byte
	for _, n := range c.counterFields() {
		data = binary.AppendUvarint(data, *n)
	}
	return packedCounts(append(data, c.Latency.Encode()...))
}

func (p packedCounts) unpack() (c Counts) {
	data := []byte(p)
	for _, n := range c.counterFields() {
		var size int
		*n, size = binary.Uvarint(data)
		data = data[size:]
	}
	c.Latency.Decode(data)
	return c
}

// counterFields returns the fields of c other than the histogram.
func (c *Counts) counterFields() [15]*uint64 {
	k := &c.Classes
	return [...]*uint64{
		&k[0], &k[1], &k[2], &k[3], &k[4], &k[5], &c.Received, &c.Sent, &c.FailedAttempts, &c.LatencySumMicros, &c.Limited,
		&c.Exceptions.Truncated, &c.Exceptions.GRPCErrors, &c.Exceptions.GRPCRejections, &c.Exceptions.Provoked,
	}
}

// Encode returns the buckets of h as varints, up to the last one that has samples. A run of empty buckets is written as
// a zero and the length of the run.
func (h *Histogram) Encode() (data []byte) {
	var empty uint64
	for _, n := range h {
		if n == 0 {
			empty++
			continue
		}
		if empty > 0 {
			data = binary.AppendUvarint(append(data, 0), empty)
			empty = 0
		}
		data = binary.AppendUvarint(data, n)
	}
	return data
}

// Decode sets h from the result of Encode. If data is empty or malformed, it clears h and returns false.
func (h *Histogram) Decode(data []byte) bool {
	clear(h[:])
	ok := len(data) > 0
	for bucket := uint64(0); len(data) > 0; {
		isRun := data[0] == 0
		if isRun {
			data = data[1:]
		}
		n, size := binary.Uvarint(data)
		if size <= 0 || bucket >= NumBuckets {
			clear(h[:])
			return false
		}
		data = data[size:]
		if isRun {
			bucket += min(n, NumBuckets)
		} else {
			h[bucket] = n
			bucket++
		}
	}
	return ok
}
