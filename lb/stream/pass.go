package stream

import (
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
)

// pass implements the pass directive: it relays the session to an http or stream listener of this process. TLS may have
// been terminated here, and preread data is sent first.
func (c *conn) pass(to string) {
	c.markActive()
	if status := c.statusOrEvalError(0); status != 0 {
		c.finish(status)
		return
	}
	if accepted, ok := c.Stream.Conn().(*listen.Conn); ok && accepted.Handoff != nil { // otherwise two servers could pass it in a loop
		c.r.LogError(errorlog.Error, "a session that was passed is not passed again to "+to)
		c.finish(500)
		return
	}
	// Stop reading when the receiver closes, since the client may keep its side open indefinitely.
	end, err := c.streams.handOff(to, &listen.Handoff{Remote: clientAddrPort(&c.r), Info: &c.Info, OnClose: c.CloseRead})
	if err == nil {
		c.upstream, err = connect.Adopt(end)
	}
	if err != nil {
		c.r.Logf(errorlog.Error, "%v while passing the session", err)
		c.finish(500)
		return
	}
	c.startRelay()
}
