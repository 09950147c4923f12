package front

import (
	"io"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/wire"
)

// This file sets the timeouts while an HTTP/1 connection waits for its next request or the rest of a header, and
// handles waits that end without a request.

// idleProbeDelay is how long a connection is idle before it is read once more, because a FIN that arrived with the last
// request triggers no event. A connection that is still idle is then parked.
const idleProbeDelay = time.Second

// prepareWait runs at the end of the read callback and sets the timeouts for the next wait.
func (c *conn) prepareWait() step {
	if now := wire.Now(); c.exchange.end > 0 {
		c.prepareHeaderWait(now)
	} else if park := c.prepareIdleWait(now); park {
		return stepPark
	}
	if c.Rearm() != nil {
		return stepClose
	}
	return stepRead
}

// prepareHeaderWait prepares to wait for the rest of a header. The timeout runs from its first bytes.
func (c *conn) prepareHeaderWait(now int64) {
	x := c.exchange
	if x.headerStart == 0 {
		c.front.beginPartialHeader(x, now)
		c.SetReadTimeout(now, c.address.Default.Conf.ClientHeaderTimeout)
	}
	c.OnSlowRead(now, idleProbeDelay, nil) // a FIN may have arrived with the last data
	c.MarkPartial(x.headerStart)
}

// prepareIdleWait releases the per-request state and prepares to wait for the next request. If nothing arrives within
// idleProbeDelay, it is called again and reports that the connection should be parked.
func (c *conn) prepareIdleWait(now int64) (park bool) {
	c.front.putExchange(c.exchange)
	c.exchange = nil
	if c.waiting {
		park = c.SlowReadFired()
	} else {
		c.waiting = true
		c.SetIdleSince(now, c.requests > 0)
		if c.requests > 0 { // the first request's timeout runs from the start of the connection
			c.SetReadTimeout(now, c.keepaliveTimeout)
		}
		c.OnSlowRead(now, idleProbeDelay, nil)
		park = c.silentSinceAccept()
	}
	c.MarkIdle()
	return park
}

// silentSinceAccept reports whether a new connection has already waited for its first bytes in package listen. It is
// then parked immediately: in a flood of such connections, goroutines would take most of the memory.
func (c *conn) silentSinceAccept() bool {
	if c.requests > 0 || !c.IsPlaintext() {
		return false
	}
	accepted, ok := c.Stream.Conn().(*listen.Conn)
	return ok && accepted.DeferredFor() > 0
}

// handleWaitError returns the next step after a wait was interrupted or failed.
func (c *conn) handleWaitError(err error) step {
	switch {
	case err == wire.ErrInterrupted && c.shouldKeepWaiting():
		return stepRead
	case err == wire.ErrTimeout && c.exchange != nil && c.exchange.end > 0:
		c.logIncompleteHeader(408, "client timed out (110: Connection timed out)")
	case err == wire.ErrTimeout && c.requests == 0 && !c.AwaitingLastRequest():
		c.logf(errorlog.Info, "client timed out (110: Connection timed out) while waiting for request")
	}
	return stepClose
}

// shouldKeepWaiting reports whether a woken HTTP/1 connection stays open. HTTP/2 sends GOAWAY instead.
func (c *conn) shouldKeepWaiting() bool {
	return c.ShouldKeepWaiting(c.requests > 0 || c.shared, c.bindCurrent)
}

// handleDisconnect logs the partial request, if any, of a client that has disconnected.
func (c *conn) handleDisconnect(err error) {
	if c.exchange != nil && c.exchange.end > 0 && err == io.EOF {
		c.logIncompleteHeader(400, "client prematurely closed connection")
	}
}

// logIncompleteHeader logs a request whose header was never completed. No response is sent.
func (c *conn) logIncompleteHeader(status int, reason string) {
	g := c.front.acquireGeneration()
	if !c.bind(g) {
		g.Release() // a reload has removed its address and log
		return
	}
	x := c.exchange
	x.begin(c, g)
	x.srv, x.loc = c.address.Default, c.address.Default.DefaultLocation
	r := &x.r
	r.ServerName, r.Location = x.srv.Name, x.loc
	// Parse the partial header for the logs, ignoring the result.
	_, _ = http1.ParseRequest(r, x.in[:x.end], &c.address.Default.Limits)
	phase := " while reading client request headers"
	if r.Line.Len() == 0 {
		r.Line.End = uint32(x.end)
		phase = " while reading client request line"
	}
	r.LogError(errorlog.Info, reason+phase)
	r.Response.Status = status
	if status == 408 {
		c.reset = c.reset || x.loc.Conf.ResetTimedoutConnection
	}
	x.logRequest()
	g.Release()
	x.gen = nil
}
