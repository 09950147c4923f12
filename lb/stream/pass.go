package stream

import (
	"net/netip"
	"strings"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/upstream"
)

// passToListener implements the pass directive: it relays the session to an http or stream listener of this process. TLS may have
// been terminated here, and preread data is sent first.
func (c *conn) passToListener(to string) {
	c.countActiveInStatusZone()
	if status := c.statusOrEvalError(0); status != 0 {
		c.finish(status)
		return
	}
	// A session may go through the pass directive only once, or two servers could hand it to each other in a loop.
	if accepted, ok := c.Stream.Conn().(*listen.Conn); ok && accepted.Handoff != nil {
		c.r.LogError(errorlog.Error, "session was already passed once, cannot pass it again to "+to)
		c.finish(500)
		return
	}
	end, err := c.handOff(to)
	if err == nil {
		c.upstreamConn, err = connpool.WrapConn(end)
	}
	if err != nil {
		c.r.Logf(errorlog.Error, "%v while passing the session", err)
		c.finish(500)
		return
	}
	c.narrowConfig()
	c.startRelay()
}

// handOff returns a connection to the listener at the address to.
func (c *conn) handOff(to string) (*listen.Conn, error) {
	var addr upstream.Addr
	if path, ok := strings.CutPrefix(to, "unix:"); ok {
		addr.Path = path
	} else {
		addr.AddrPort, _ = netip.ParseAddrPort(to) // handOffToListener reports an invalid address
	}
	hop, err := c.nextHop(&addr)
	if err != nil {
		return nil, err
	}
	hop.Announce()
	// Stop reading from the client when the receiving listener closes the passed connection, since the client may keep
	// its side open indefinitely.
	info := &listen.HandoffInfo{ClientAddr: clientAddrPort(&c.r), ClientInfo: &c.ConnInfo, OnClose: c.CloseRead}
	end, err := c.streams.handOffToListener(to, info)
	if err != nil {
		hop.Cancel()
	}
	return end, err
}
