package accesslog

import (
	"runtime"
	"sync/atomic"
)

const (
	// batchSize is PIPE_BUF, the largest write to a pipe that is atomic.
	batchSize = 4096
	// minBatch is the smallest number of lines that makes yielding worthwhile.
	minBatch = 4
	// maxBackoff is the maximum number of writes that skip yielding in a row.
	maxBackoff = 256
)

// batchedSink writes to a file without buffer=. Lines never wait for a timer or a later request, but those of requests
// that finish at the same time share one write. Under load this saves 9% of the cost of a small request (the "logged"
// benchmark).
//
// It is a group commit: the goroutine with the first line becomes the leader and writes, and the others only append to
// the buffer.
type batchedSink struct {
	*bufferedSink
	pendingLines atomic.Int32 // lines waiting for the leader

	backoff, skip int // leader only: yields to skip, in total and remaining
}

func (b *batchedSink) write(line []byte) {
	b.bufferedSink.write(line)
	if leader := b.pendingLines.Add(1) == 1; leader {
		b.yieldToWriters()
		b.pendingLines.Store(0) // before Flush, so that a line that misses it gets a new leader
		b.Flush()
	}
}

// yieldToWriters lets runnable goroutines add their lines. If few do, yielding only costs time, so it backs off
// exponentially.
func (b *batchedSink) yieldToWriters() {
	if b.skip > 0 {
		b.skip--
		return
	}
	runtime.Gosched()
	if b.pendingLines.Load() >= minBatch {
		b.backoff = 0
	} else {
		b.backoff = min(2*b.backoff+1, maxBackoff)
	}
	b.skip = b.backoff
}
