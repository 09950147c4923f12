package http2

import (
	"errors"
	"runtime"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/wire"
)

const (
	// clientOutputHighWater is the amount of queued output at which request bodies block.
	clientOutputHighWater = 256 << 10
	// maxClientOutput is the amount of queued output at which the connection is dropped, because the peer solicits
	// acknowledgements without reading them.
	maxClientOutput = 4 * clientOutputHighWater
)

// errPeerNotReading is returned when maxClientOutput is exceeded.
var errPeerNotReading = errors.New("too many queued HTTP/2 control frames: upstream is not reading")

// flush writes the queued output, unless another goroutine is already writing and will send it. c.mu must be held and
// is released during writes.
func (c *Client) flush() {
	if c.shouldSkipFlush() {
		return
	}
	c.writing = true
	if c.activeStreams > 1 { // yield so that other streams can join this write
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	// Other streams may queue more output during a write. Write that too, but only a few times: the caller has its own
	// request to serve.
	for range 3 {
		if !c.tryWriteOutput() {
			return
		}
		if len(c.outBuf) == 0 {
			c.finishWriting()
			return
		}
	}
	go c.writeLoop(nil)
}

// flushAsync is flush for the reading goroutine, which must never block on a write.
func (c *Client) flushAsync() {
	if c.shouldSkipFlush() {
		return
	}
	c.writing = true
	go c.writeLoop(nil)
}

// shouldSkipFlush reports whether there is nothing to write or a write is already in progress.
func (c *Client) shouldSkipFlush() bool {
	if c.writeErr != nil || c.closeErr != nil {
		c.outBuf = c.outBuf[:0]
	}
	return c.writing || len(c.outBuf) == 0
}

// swapOutput returns the queued output and switches to the spare buffer.
func (c *Client) swapOutput() []byte {
	buf := c.outBuf
	c.outBuf = c.spareOutBuf[:0]
	c.spareOutBuf = nil
	return buf
}

// tryWriteOutput writes the queued output without blocking. It returns false if the write failed, or was partial and
// writeLoop has taken over.
func (c *Client) tryWriteOutput() bool {
	buf := c.swapOutput()
	n, wouldBlock, err := c.tryWrite(buf)
	switch {
	case err != nil:
		c.handleWriteError(err)
		return false
	case wouldBlock:
		go c.writeLoop(buf[n:])
		return false
	}
	c.spareOutBuf = buf
	return true
}

// ClientTaskName identifies the goroutines of upstream connections to the supervisor.
const ClientTaskName = "HTTP/2 upstream connection"

// tryWrite writes p without blocking. A panic counts as a failed write. c.mu must be held and is released during the write.
func (c *Client) tryWrite(p []byte) (n int, wouldBlock bool, err error) {
	c.mu.Unlock()
	defer c.mu.Lock()
	err = c.tasks.Run(ClientTaskName, func() (err error) {
		n, err = c.transport.TryWrite(p)
		wouldBlock = err == nil && (n < len(p) || c.transport.Pending())
		return err
	})
	return n, wouldBlock, err
}

// writeLoop runs on its own goroutine and writes rest, and then the queue until it is empty.
func (c *Client) writeLoop(rest []byte) {
	defer c.tasks.Recover(ClientTaskName)
	err := c.tasks.Run(ClientTaskName, func() error {
		for more := true; more; rest, more = c.nextOutput(rest) {
			if _, err := c.transport.Write(rest); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.handleWriteError(err)
	}
}

// nextOutput takes back a buffer that has been written and returns the next one. If there is none, it ends the write.
func (c *Client) nextOutput(written []byte) (next []byte, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cap(written) > cap(c.spareOutBuf) {
		c.spareOutBuf = written[:0]
	}
	if len(c.outBuf) == 0 {
		c.finishWriting()
		return nil, false
	}
	return c.swapOutput(), true
}

// finishWriting runs when all output has been written: it wakes streams blocked on sending and closes the connection if
// it is done.
func (c *Client) finishWriting() {
	c.writing = false
	c.wakeBlockedStreams()
	c.closeIfDone()
}

// handleWriteError marks the connection as unwritable. Responses in flight are still read until the reader sees EOF.
func (c *Client) handleWriteError(err error) {
	c.writing = false
	c.closing = true
	c.outBuf = nil
	c.writeErr = err
	_, panicked := errors.AsType[*task.PanicError](err)
	peerMayNotClose := panicked || errors.Is(err, errPeerNotReading) || errors.Is(err, wire.ErrTimeout)
	if c.activeStreams == 0 || peerMayNotClose {
		c.transport.Shutdown()
	}
	c.wakeBlockedStreams()
}

// wakeBlockedStreams wakes all streams that are blocked on sending.
func (c *Client) wakeBlockedStreams() {
	for s := c.openStreams; s != nil; s = s.next {
		if s.sendBlocked {
			s.sendBlocked = false
			s.writeWaiter.wake()
		}
	}
}
