package stream

import (
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
)

// pass gives the session to whoever listens on an address of this process, http or another server of stream: TLS may have ended
// here, and what was read ahead comes first.
func (c *conn) pass(to string) {
	c.last()
	if status := c.unlessFailed(0); status != 0 {
		c.finish(status)
		return
	}
	if accepted, ok := c.Stream.Conn().(*listen.Conn); ok && accepted.Handed != nil { // else two servers could pass it on for ever
		c.r.LogError(errorlog.Error, "a session that was passed is not passed again to "+to)
		c.finish(500)
		return
	}
	// A client whose server has closed the connection may leave it open, for which nobody would wait in vain.
	end, err := c.streams.hand(to, &listen.Handing{Remote: addrPort(&c.r), About: &c.Info, Closed: c.CloseRead})
	if err == nil {
		c.peer, err = connect.Adopt(end)
	}
	if err != nil {
		c.r.Logf(errorlog.Error, "%v while passing the session", err)
		c.finish(500)
		return
	}
	c.join()
}
