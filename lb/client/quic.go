package client

import (
	"net"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/lb/listen"
)

// QUICController is how a ConnSet reaches a QUIC connection, which has no socket of its own. Its methods may be
// called with the set's lock held.
type QUICController interface {
	// Wake makes the connection check whether it may stay open. It must not block.
	Wake()
	// Shutdown closes the connection immediately.
	Shutdown()
	// IdleTime reports whether the connection has no request, for how long, and whether it has had any.
	IdleTime() (d time.Duration, hadRequest, idle bool)
	// BusySince returns the number of the request since which the connection has not been idle, or 0 if it is idle. The first has 1.
	BusySince() int64
	// RemoteAddr returns the client's current address.
	RemoteAddr() net.Addr
	// UnreadBytes estimates the data that has been received and not yet read.
	UnreadBytes() int64
	// CloseIdle closes the connection gracefully, but without a grace period for new requests. It must not block.
	CloseIdle()
}

// quicConn is a ConnSet's record of a QUIC connection.
type quicConn struct {
	controller QUICController
	inBudget   bool // the connection counts toward the quicBudget
}

// InitQUIC initializes c for a QUIC connection on a shared UDP socket. Of c.Stream, only the WaitMeter may be used.
func (c *Conn) InitQUIC(set *ConnSet, socket *listen.Socket) {
	c.set = set
	c.Listener = socket
	c.Number = set.numAccepted.Add(1)
	c.Start = time.Now()
	c.state.Store(stateQUIC)
}

// UDPAddrPort converts a *net.UDPAddr.
func UDPAddrPort(addr net.Addr) netip.AddrPort {
	ap := addr.(*net.UDPAddr).AddrPort()
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}

// SetRemote sets the client's address.
func (i *ConnInfo) SetRemote(remote netip.AddrPort) {
	i.Remote = remote
	i.RemoteText = remote.Addr().AppendTo(nil)
}

// LocalNetAddr returns the address that the client connected to.
func (c *Conn) LocalNetAddr() net.Addr {
	if c.IsQUIC() {
		return net.UDPAddrFromAddrPort(c.Local)
	}
	return c.Stream.Conn().LocalAddr()
}

// IsQUIC reports whether c was initialized with InitQUIC.
func (c *Conn) IsQUIC() bool { return c.state.Load() == stateQUIC }

// AddQUIC registers a QUIC connection and reports whether it may be served. Unlike with Add, the connection did not
// come through Accept.
func (s *ConnSet) AddQUIC(c *Conn, controller QUICController) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mayServeNewConn(c) {
		return false
	}
	s.conns[c] = struct{}{}
	s.quicConns[c] = &quicConn{controller: controller}
	return true
}

// shutdown closes a registered connection immediately. s.mu must be held.
func (s *ConnSet) shutdown(c *Conn) {
	if c.IsQUIC() {
		s.quicConns[c].controller.Shutdown()
	} else {
		c.ResetIfRequested()
		c.Shutdown()
	}
}
