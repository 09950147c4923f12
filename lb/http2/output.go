package http2

import (
	"runtime"
	"sync"
	"time"
)

const (
	// outputHighWater is the amount of buffered output per connection at which streams block.
	outputHighWater = 64 << 10
	// maxQueuedControlFrames limits the control frames queued for a client that is not reading.
	maxQueuedControlFrames = 1000
)

// buffer is a pooled output buffer.
type buffer struct{ b []byte }

var buffers = sync.Pool{New: func() any { return &buffer{make([]byte, 0, outputHighWater+DefaultFrameSize)} }}

// output is a connection's write queue. A goroutine that appends to it also flushes it, unless a flush is in progress,
// so frames from many streams share one write. It is guarded by the connection's mutex, except for the bytes being
// written.
type output struct {
	queued         *buffer // the buffer being appended to, or nil
	unsent         *buffer // remainder of a partial write, from unsentOffset
	unsentOffset   int
	sending        bool // a write is in progress
	flushScheduled bool // a goroutine will flush after yielding
	controlFrames  int  // control frames in queued
	dataFrames     int  // DATA frames since the reader last collected the count
	tinyFrames     int  // DATA frames that were small only because of a tiny window
}

// buf returns the buffer to append to. Pass the result to commit.
func (o *output) buf() []byte {
	if o.queued == nil {
		o.queued = buffers.Get().(*buffer)
	}
	return o.queued.b
}

// commit stores the extended slice obtained from buf.
func (o *output) commit(dst []byte) { o.queued.b = dst }

// commitControl is commit for a control frame triggered by the client. It enforces maxQueuedControlFrames.
func (o *output) commitControl(dst []byte) error {
	o.queued.b = dst
	if o.controlFrames++; o.controlFrames > maxQueuedControlFrames {
		return connError(EnhanceYourCalm, "client does not read the answers to its frames")
	}
	return nil
}

// size returns the number of queued bytes.
func (o *output) size() int {
	if o.queued == nil {
		return 0
	}
	return len(o.queued.b)
}

// full reports whether streams must wait.
func (o *output) full() bool { return o.size() >= outputHighWater }

// free returns b to the pool.
func (b *buffer) free() {
	if cap(b.b) > 2*outputHighWater {
		return // one unusual response must not pin a large buffer
	}
	b.b = b.b[:0]
	buffers.Put(b)
}

// flush sends the queued output unless a flush is in progress or scheduled. c.mu must be held and is released during
// the write.
func (c *ServerConn) flush() {
	if !c.output.flushScheduled {
		c.flushNow()
	}
}

// flushNow sends the queued output unless a write is in progress. It never blocks: a worker finishes a partial write.
// c.mu must be held and is released during the write.
func (c *ServerConn) flushNow() {
	o := &c.output
	if o.sending {
		return
	}
	for o.queued != nil && c.err == nil {
		b := o.queued
		o.queued, o.controlFrames, o.sending = nil, 0, true
		c.mu.Unlock()
		n, err := c.transport.TryWrite(b.b)
		wouldBlock := err == nil && (n < len(b.b) || c.transport.Pending())
		c.mu.Lock()
		if wouldBlock {
			o.unsent, o.unsentOffset = b, n
			c.taskStarted()
			c.workers.run(task{c, nil})
			return
		}
		o.sending = false
		b.free()
		if err != nil {
			c.handleWriteError()
			return
		}
		c.scheduleStreams()
	}
}

// flushAfterYield ends a worker's task. It yields before flushing, so that other runnable streams can join the same
// write.
func (c *ServerConn) flushAfterYield() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if o := &c.output; c.running > 1 && o.queued != nil && !o.sending && !o.flushScheduled {
		o.flushScheduled = true
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
		o.flushScheduled = false
	}
	c.flush()
	c.taskDone()
}

// writeUnsent finishes a partial write, blocking if necessary.
func (c *ServerConn) writeUnsent() {
	o := &c.output
	err := c.transport.Write(o.unsent.b[o.unsentOffset:]) // no other goroutine uses it now
	c.mu.Lock()
	defer c.mu.Unlock()
	o.unsent.free()
	o.unsent, o.sending = nil, false
	if err != nil {
		c.handleWriteError()
	} else {
		c.scheduleStreams()
		c.flush()
	}
	c.taskDone()
}

// taskStarted counts a running task. c.mu must be held.
func (c *ServerConn) taskStarted() {
	if c.running++; c.running == 1 {
		c.handler.SetActive(true)
	}
}

// taskDone undoes taskStarted. c.mu must be held.
func (c *ServerConn) taskDone() {
	if c.running--; c.running > 0 {
		return
	}
	c.idleSince = time.Now()
	c.handler.SetActive(false)
	c.idleCond.Broadcast()
	if c.drainState == drainFinal || c.err != nil {
		c.handler.Wake()
	}
}

// handleWriteError ends the connection after a failed write. c.mu must be held.
func (c *ServerConn) handleWriteError() {
	c.abortStreams(ErrConnClosed)
	c.handler.Wake()
}

// abortStreams closes all streams. c.mu must be held.
func (c *ServerConn) abortStreams(reason error) {
	if c.err == nil {
		c.err = reason
	}
	for len(c.streams) > 0 {
		c.closeStream(c.streams[0], ErrConnClosed)
	}
}

// scheduleStreams lets queued streams send, in priority order, until the output is full. c.mu must be held.
func (c *ServerConn) scheduleStreams() {
	for c.queue.n > 0 && !c.output.full() {
		s := c.queue.pop(c.send.Size() > 0)
		switch {
		case s == nil:
			return
		case s.headerPending:
			s.cond.Broadcast() // the stream appends its header block itself
			return
		}
		s.sendBuffered()
	}
}
