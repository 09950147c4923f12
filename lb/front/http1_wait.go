package front

import (
	"io"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/wire"
)

// A connection of HTTP/1 waits for its next request, or for the rest of a head. Here are the limits of these waits, and what follows
// when one ends without a request.

// probeAfter is how long a connection is idle before it is read from once
// more: a client that ended its side together with its last request causes no
// event. One that stays idle is parked then.
const probeAfter = time.Second

// prepareWait ends the callback's work: it sets the limits of the wait that follows.
func (c *conn) prepareWait() step {
	if now := wire.Now(); c.exchange.end > 0 {
		c.awaitHead(now)
	} else if park := c.awaitRequest(now); park {
		return stepPark
	}
	if c.Rearm() != nil {
		return stepClose
	}
	return stepRead
}

// awaitHead prepares the wait for the rest of a head, whose time runs from its first bytes.
func (c *conn) awaitHead(now int64) {
	x := c.exchange
	if x.began == 0 {
		c.front.beginHead(x, now)
		c.ReadWithin(now, c.address.Default.Conf.ClientHeaderTimeout)
	}
	c.OnPause(now, probeAfter, nil) // a FIN may have come with the last bytes
	c.MarkPartial(x.began)
}

// awaitRequest prepares the wait for the next request: everything that only a request needs is given back. It is called again
// when probeAfter has passed and nothing has come, and tells then that the connection is to be parked.
func (c *conn) awaitRequest(now int64) (park bool) {
	c.front.putExchange(c.exchange)
	c.exchange = nil
	if c.waiting {
		park = c.Paused()
	} else {
		c.waiting = true
		c.IdleSince(now, c.requests > 0)
		if c.requests > 0 { // else the time of the first one runs since the start
			c.ReadWithin(now, c.keepFor)
		}
		c.OnPause(now, probeAfter, nil)
		park = c.cameSilent()
	}
	c.MarkIdle()
	return park
}

// cameSilent tells of a new connection that has waited for its first bytes already, in package listen. It is parked at once: a
// goroutine for each of a flood of these would take more memory than all else that they do.
func (c *conn) cameSilent() bool {
	if c.requests > 0 || !c.Plain() {
		return false
	}
	accepted, ok := c.Stream.Conn().(*listen.Conn)
	return ok && accepted.Waited() > 0
}

// interrupted decides about a connection whose wait was ended.
func (c *conn) interrupted(err error) step {
	switch {
	case err == wire.ErrInterrupted && c.stays():
		return stepRead
	case err == wire.ErrTimeout && c.exchange != nil && c.exchange.end > 0:
		c.headCutOff(408, "client timed out (110: Connection timed out)")
	case err == wire.ErrTimeout && c.requests == 0 && !c.Hurried():
		c.complain(errorlog.Info, "client timed out (110: Connection timed out) while waiting for request")
	}
	return stepClose
}

// stays tells whether a connection that was woken goes on waiting. HTTP/2 asks its
// client to leave instead.
func (c *conn) stays() bool { return c.Stays(c.requests > 0 || c.shared, c.place) }

// hungUp logs the request of a client that has gone, if one had begun.
func (c *conn) hungUp(err error) {
	if c.exchange != nil && c.exchange.end > 0 && err == io.EOF {
		c.headCutOff(400, "client prematurely closed connection")
	}
}

// headCutOff logs a request of which only a part of the head came; there is
// nobody to answer.
func (c *conn) headCutOff(status int, reason string) {
	g := c.front.acquire()
	if !c.locate(g) {
		g.Release() // the address was dropped, and its log with it
		return
	}
	x := c.exchange
	x.begin(c, g)
	x.srv, x.loc = c.address.Default, c.address.Default.Own
	r := &x.r
	r.ServerName, r.Site = x.srv.Name, x.loc
	// What there is of the head is for the logs; that it is not whole is known.
	_, _ = http1.ParseRequest(r, x.in[:x.end], &c.address.Default.Limits)
	doing := " while reading client request headers"
	if r.Line.Len() == 0 {
		r.Line.End = uint32(x.end)
		doing = " while reading client request line"
	}
	r.LogError(errorlog.Info, reason+doing)
	r.Reply.Status = status
	if status == 408 {
		c.reset = c.reset || x.loc.Conf.ResetTimedoutConnection
	}
	x.log()
	g.Release()
	x.gen = nil
}
