package accesslog

import (
	"runtime"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/batch"
)

// batchSize is PIPE_BUF: a pipe takes so much in one piece, whoever else writes to it.
const batchSize = 4096

// batched is a file without buffer=. No line waits for a time, or for a later request; but those of requests that end at the same
// moment leave by one write, which the first of them makes. That saves 6 % of a small request under load (logged of the bench).
type batched struct {
	*buffered
	lines   atomic.Int32 // that wait for the next Flush
	backoff batch.Backoff
}

// write has each line written by the Flush of the first that was counted.
func (b *batched) write(line []byte) {
	b.buffered.write(line)
	if b.lines.Add(1) > 1 {
		return
	}
	if b.backoff.Try() {
		runtime.Gosched() // others add theirs meanwhile
		b.backoff.Note(int(b.lines.Load()))
	}
	b.lines.Store(0) // before the Flush: a line that comes too late for that is a first one
	b.Flush()
}
