package batch

import "sync/atomic"

// Backoff turns batching off while it does not pay. To wait for others costs time where few come: after each batch that stays
// small, twice as many writes are made alone before the next try. The zero value is ready; it is safe for concurrent use.
type Backoff struct {
	left  atomic.Int32 // writes that are still to be made alone
	pause atomic.Int32 // how many these were
}

const (
	// minBatch is the number of writes from which on a call for all of them is cheaper than one for each.
	minBatch = 4
	// maxPause is how many writes at most are made alone between two tries.
	maxPause = 256
)

// Try tells whether this write is to wait for others.
func (b *Backoff) Try() bool { return b.left.Load() <= 0 || b.left.Add(-1) < 0 }

// Note is told how many writes a try has brought together.
func (b *Backoff) Note(writes int) {
	var pause int32
	if writes < minBatch {
		pause = min(2*b.pause.Load()+1, maxPause)
	}
	b.pause.Store(pause)
	b.left.Store(pause)
}
