package wire

import "sync/atomic"

// Backoff tells a goroutine whether to let others run before it writes, so that one system call does for all of them. Where few
// come that only costs time, and is tried ever more seldom. The zero value is ready; it is safe for concurrent use.
type Backoff struct {
	skip atomic.Int32 // how many writes are made at once
	last atomic.Int32 // what skip was set to
}

const (
	// maxBackoff is after how many writes at most it is tried again.
	maxBackoff = 256
	// minBatch is the number of writes from which on a call for all of them is cheaper than one for each.
	minBatch = 4
)

// Due tells whether this write is to wait for others. Found follows then.
func (b *Backoff) Due() bool { return b.skip.Load() <= 0 || b.skip.Add(-1) < 0 }

// Found takes note of how many writes have come together.
func (b *Backoff) Found(writes int) {
	var skip int32
	if writes < minBatch {
		skip = min(2*b.last.Load()+1, maxBackoff)
	}
	b.last.Store(skip)
	b.skip.Store(skip)
}
