package http2

import (
	"errors"
	"time"
)

// Fail ends the connection and fails all its streams. If err is a *ConnError, it first tries a non-blocking write of
// GOAWAY and the remaining output. Reader-only.
func (c *ServerConn) Fail(err error) {
	if s := c.block.s; s != nil && !c.block.trailers { // its request header was never completed
		c.handler.Release(s)
		c.block.s = nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, ok := errors.AsType[*ConnError](err); ok && c.err == nil {
		c.output.commit(AppendGoAway(c.output.buf(), c.lastStreamID, e.Code))
		c.flushNow()
	}
	c.abortStreams(err)
}

// Wait blocks until all of the connection's tasks have finished. Receive must not be called afterward.
func (c *ServerConn) Wait() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.running > 0 {
		c.idleCond.Wait()
	}
	if o := &c.output; o.queued != nil {
		o.queued.free()
		o.queued = nil
	}
	c.encoder.Trim()
}

// Flush sends the frames queued by Receive. It never blocks.
func (c *ServerConn) Flush() {
	c.mu.Lock()
	c.flush()
	c.mu.Unlock()
}

// Drain starts a graceful shutdown (RFC 9113, 6.8) by sending a first GOAWAY. FinishDrain follows automatically when
// the client has seen it, or is called after a second. The GOAWAY is deferred until the first request, because clients
// treat an earlier one as a connection failure. Reader-only.
func (c *ServerConn) Drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.drainState >= drainAnnounced || c.err != nil:
	case c.lastStreamID == 0:
		c.drainState = drainPending
	default:
		c.announceDrain()
	}
}

func (c *ServerConn) announceDrain() {
	c.drainState = drainAnnounced
	dst := AppendGoAway(c.output.buf(), maxStreamID, NoError)
	c.output.commit(AppendPing(dst, c.drainPing, false))
	c.flush()
}

// FinishDrain sends the final GOAWAY and stops accepting streams. Reader-only.
func (c *ServerConn) FinishDrain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finishDrainLocked()
}

func (c *ServerConn) finishDrainLocked() {
	if c.drainState == drainFinal || c.err != nil {
		return
	}
	c.drainState = drainFinal
	c.output.commit(AppendGoAway(c.output.buf(), c.lastStreamID, NoError))
	c.flush()
}

// State is a snapshot from which the reader computes its timeout.
type State struct {
	Active     bool          // a task is running
	Idle       time.Duration // time since the last task ended
	Partial    bool          // a frame or header block is incomplete
	FramesRead uint64        // complete frames and header blocks received
	HadRequest bool
	Draining   bool // FinishDrain is still due
	Done       bool // the connection can be closed
}

// State returns the connection's current state. Reader-only.
func (c *ServerConn) State() State {
	partial := c.frames.HasPartial() || c.block.stream != 0 || c.preface < len(Preface)
	c.mu.Lock()
	defer c.mu.Unlock()
	st := State{Active: c.running > 0, Partial: partial, FramesRead: c.framesRead, HadRequest: c.lastStreamID > 0, Draining: c.drainState == drainAnnounced || c.drainState == drainPending}
	if !st.Active {
		st.Idle = time.Since(c.idleSince)
	}
	st.Done = c.err != nil || c.drainState == drainFinal && !st.Active
	return st
}

// Trim frees memory that an idle connection does not need. Reader-only.
func (c *ServerConn) Trim() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running > 0 {
		return
	}
	c.frames.Trim()
	c.encoder.Trim()
	c.block.cookies, c.block.trailerBuf, c.block.header = nil, nil, nil
	c.nameBuf, c.valueBuf, c.ids, c.streams = nil, nil, nil, nil
	for u := range c.queue.byUrgency {
		c.queue.byUrgency[u] = nil
	}
}
