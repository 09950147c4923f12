package accesslog

import (
	"runtime"
	"sync/atomic"
)

const (
	// batchSize is PIPE_BUF: a pipe takes so much in one piece, whoever else writes to it.
	batchSize = 4096
	// minBatch is the number of lines that are worth waiting for.
	minBatch = 4
	// maxBackoff is how many lines at most are written at once between two waits.
	maxBackoff = 256
)

// batched is a file without buffer=. No line waits for a time, or for a later request; but those of requests that end at the same
// moment leave by one write. That saves 9 % of a small request under load (logged of the bench).
//
// It is a group commit. Who brings the first line is the leader, and writes; the others leave theirs in the buffer.
type batched struct {
	*buffered
	lines atomic.Int32 // that wait for the leader

	backoff, skip int // the leader's: how many waits were to be left out, and still are
}

func (b *batched) write(line []byte) {
	b.buffered.write(line)
	if leader := b.lines.Add(1) == 1; leader {
		b.awaitOthers()
		b.lines.Store(0) // before the Flush: a line that comes too late for that has a new leader
		b.Flush()
	}
}

// awaitOthers lets the goroutines run that are ready. Where few of them bring a line that only costs time, and is done half as often.
func (b *batched) awaitOthers() {
	if b.skip > 0 {
		b.skip--
		return
	}
	runtime.Gosched()
	if b.lines.Load() >= minBatch {
		b.backoff = 0
	} else {
		b.backoff = min(2*b.backoff+1, maxBackoff)
	}
	b.skip = b.backoff
}
