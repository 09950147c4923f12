package accesslog

import (
	"runtime"
	"sync/atomic"
)

const (
	// maxBatchBytes is PIPE_BUF, the largest write to a pipe that is atomic.
	maxBatchBytes = 4096
	// minLinesToJustifyYield is how many log lines must end up in one write to make it worthwhile to yield to other
	// goroutines first, so that they can add theirs.
	minLinesToJustifyYield = 4
	// maxWritesWithoutYield caps the backoff of yieldToGatherLines: the number of consecutive log writes that do not first yield
	// to other goroutines.
	maxWritesWithoutYield = 256
)

// groupCommitSink writes to a file without buffer=. Lines never wait for a timer or a later request, but those of requests
// that finish at the same time share one write. Under load this saves 9% of the cost of a small request (the "logged"
// benchmark).
//
// It is a group commit: the goroutine with the first line becomes the leader and writes, and the others only append to
// the buffer.
type groupCommitSink struct {
	*bufferedSink
	pendingLines atomic.Int32 // log lines waiting for the next write, which is done by the goroutine that added the first of them

	// After a yield that gathered few lines: how many writes skip yielding, and how many of those remain; used only by
	// the flushing goroutine.
	yieldBackoffWrites, writesUntilNextYield int
}

func (b *groupCommitSink) write(line []byte) {
	b.bufferedSink.write(line)
	if leader := b.pendingLines.Add(1) == 1; leader {
		b.yieldToGatherLines()
		b.pendingLines.Store(0) // reset before Flush, so that a line that misses the flush starts a new batch
		b.Flush()
	}
}

// yieldToGatherLines lets runnable goroutines add their lines. If few do, yielding only costs time, so it backs off
// exponentially.
func (b *groupCommitSink) yieldToGatherLines() {
	if b.writesUntilNextYield > 0 {
		b.writesUntilNextYield--
		return
	}
	runtime.Gosched()
	if b.pendingLines.Load() >= minLinesToJustifyYield {
		b.yieldBackoffWrites = 0
	} else {
		b.yieldBackoffWrites = min(2*b.yieldBackoffWrites+1, maxWritesWithoutYield)
	}
	b.writesUntilNextYield = b.yieldBackoffWrites
}
