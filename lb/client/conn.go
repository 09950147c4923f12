// Package client manages accepted client connections independently of the application protocol. It reads the PROXY
// protocol header, performs the TLS handshake, parks idle connections, and wakes or closes them on a reload or graceful
// shutdown.
package client

import (
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/wire"
)

// Conn is a client connection. One goroutine reads from it and changes its state. The Set may wake it or shut it down
// from other goroutines; any further concurrent use is up to the protocol.
type Conn struct {
	Info
	wire.Stream
	set      *Set
	Listener *listen.Socket // the listener that accepted it
	// Generation is the low 32 bits of the configuration generation that the connection was last bound to.
	Generation uint32
	idleStamp  atomic.Int32 // see SetIdleSince

	awaitingLastRequest bool // set while the Set drains
	state               atomic.Int32
	parking             *parkState // nil unless parked
}

// Init initializes c from an accepted connection.
func (c *Conn) Init(set *Set, nc net.Conn, socket *listen.Socket) error {
	c.set, c.Listener = set, socket
	c.Number, c.Start = set.accepted.Add(1), time.Now()
	if err := c.Stream.Init(nc); err != nil {
		return err
	}
	accepted, ok := nc.(*listen.Conn)
	if ok {
		c.Start = c.Start.Add(-accepted.DeferredFor())
		c.inheritInfo(accepted.Handoff)
	}
	if ok && accepted.Remote().IsValid() {
		c.Remote, c.Local = accepted.Remote(), accepted.Local()
		c.RemoteText = c.Remote.Addr().AppendTo(make([]byte, 0, len("255.255.255.255")))
		return nil
	}
	c.RemoteText = []byte("unix:")
	if u, ok := nc.LocalAddr().(*net.UnixAddr); ok {
		c.UnixPath = u.Name
	}
	return nil
}

// inheritedTLS is the TLS information of the client connection from which this one was handed over. No handshake took
// place on this connection.
type inheritedTLS struct{ TLS }

// inheritInfo copies the TLS information from the original of a handed-over connection.
func (c *Conn) inheritInfo(h *listen.Handoff) {
	if h == nil {
		return
	}
	if origin, ok := h.Info.(*Info); ok && origin.TLS != nil {
		c.Info.TLS = inheritedTLS{origin.TLS}
	}
}

// A BindFunc binds a connection to the current configuration and sets its Generation. It returns false if that
// configuration does not serve the connection, which must then be closed.
type BindFunc func() bool

// peekFirstByte waits for the first byte without consuming it. Until then the connection counts as idle, and it returns
// wire.ErrInterrupted if idle connections are being closed.
func (c *Conn) peekFirstByte(timeout time.Duration, bind BindFunc) (byte, error) {
	c.SetReadTimeout(wire.Now(), timeout)
	c.SetIdleSince(wire.Now(), false)
	for {
		c.MarkIdle()
		first, err := c.PeekByte()
		c.MarkBusy()
		if err == wire.ErrTimeout && c.awaitingLastRequest {
			err = wire.ErrInterrupted
		}
		if err != wire.ErrInterrupted || !c.ShouldKeepWaiting(false, bind) {
			return first, err
		}
	}
}

// ReadProxyHeader reads the PROXY protocol header.
func (c *Conn) ReadProxyHeader(timeout time.Duration, bind BindFunc) error {
	if _, err := c.peekFirstByte(timeout, bind); err == wire.ErrInterrupted || err == wire.ErrTimeout {
		return err
	}
	h, err := listen.ReadProxy(c.Stream.Conn(), timeout)
	c.InvalidateDeadline()
	if err != nil {
		return err
	}
	c.Proxied = &ProxyHeader{Source: h.Source, Destination: h.Destination, TLVs: h.Values()}
	return nil
}

// HandshakeOptions configures the TLS handshake of a connection.
type HandshakeOptions struct {
	Timeout time.Duration
	Bind    BindFunc
	// SelectServer picks the server by SNI. It is called during each handshake.
	SelectServer func(hello *tls.ClientHelloInfo, helloInfo *cert.Hello) *cert.Server
	// Verify verifies the client certificate.
	Verify func(*tls.ConnectionState) cert.Verification
	// NeedsClientHello reports whether any variable uses the ParseClientHello. If not, SelectServer gets a nil *cert.Hello.
	NeedsClientHello func() bool
}

// StartTLS performs the TLS handshake. If the first byte is a letter rather than a TLS handshake record (22), it
// consumes nothing and sets plain.
func (c *Conn) StartTLS(h *HandshakeOptions) (plain bool, err error) {
	first, err := c.peekFirstByte(h.Timeout, h.Bind)
	if err != nil {
		return false, err
	}
	if first >= 'A' && first <= 'z' {
		return true, nil
	}
	needsHello := h.NeedsClientHello()
	if needsHello {
		c.CapturePrefix(cert.HelloPrefixLen)
	}
	var helloInfo *cert.Hello
	config := cert.ListenerConfig(func(hello *tls.ClientHelloInfo) *cert.Server {
		if needsHello {
			helloInfo = cert.NewHello(hello)
		}
		return h.SelectServer(hello, helloInfo)
	})
	if err := c.Stream.StartTLS(config, true, h.Timeout); err != nil {
		return false, err
	}
	c.set.trimmer.record()
	state := c.Stream.TLS().ConnectionState()
	info := cert.NewInfo(&state, h.Verify(&state))
	if helloInfo != nil {
		info.Hello = helloInfo.WithSession(c.TakePrefix())
	}
	c.Info.TLS = info
	return false, nil
}

// Connection states, visible to other goroutines. The connection's own goroutine makes these transitions:
//
//	busy → idle        MarkIdle, before waiting for a request; SetIdleSince records the time for shed.go
//	busy → partial     MarkPartial, before waiting for the rest of a header
//	idle → parked      Park, after waiting for a second
//	any → busy         MarkBusy, when data arrives
//
// Other goroutines call wake to move an idle or parked connection to woken.
const (
	stateBusy    int32 = iota // handling a request, or not yet started
	stateIdle                 // safe to wake
	stateParked               // idle, without a goroutine
	stateWoken                // interrupted; checking whether it may stay open
	statePartial              // see MarkPartial
)

// MarkIdle marks the connection as safe to wake. If it missed a drain or reload while busy, it is woken immediately.
func (c *Conn) MarkIdle() {
	c.setState(stateIdle)
	if c.IsDraining() && !c.awaitingLastRequest || uint32(c.set.generation.Load()) != c.Generation {
		c.wake()
	}
}

// setState changes the state unless it is stateWoken, which MarkBusy needs to see in order to clear the Interrupt.
func (c *Conn) setState(state int32) {
	for old := c.state.Load(); old != stateWoken && !c.state.CompareAndSwap(old, state); {
		old = c.state.Load()
	}
}

// MarkBusy marks the connection as active. This overrides a concurrent wake.
func (c *Conn) MarkBusy() {
	if c.state.Swap(stateBusy) == stateWoken {
		c.set.clearWake(c, stateBusy)
	}
}

// AckWake acknowledges a wake and returns the connection to the idle state.
func (c *Conn) AckWake() { c.set.clearWake(c, stateIdle) }

// wake interrupts an idle connection so that it checks whether it may stay open. Callers on other goroutines must hold
// the Set's lock.
func (c *Conn) wake() {
	switch {
	case c.state.CompareAndSwap(stateIdle, stateWoken):
		c.Interrupt()
	case c.state.CompareAndSwap(stateParked, stateWoken):
		c.Interrupt()
		c.set.workers.dispatch(connTask{parked: c})
	}
}

// DrainGracePeriod is how long an idle client may still send a request once the process starts draining.
const DrainGracePeriod = time.Second

// ShouldKeepWaiting reports whether a woken connection should stay open. During a drain it waits for one last request,
// whose response announces the close. Closing immediately would race with a request already in flight.
func (c *Conn) ShouldKeepWaiting(served bool, bind BindFunc) bool {
	if c.ShouldShed() {
		return false
	}
	if c.IsDraining() {
		if c.awaitingLastRequest {
			return false
		}
		c.awaitingLastRequest = true
		if !served || !c.set.keepIdleOnDrain.Load() {
			c.SetReadTimeout(wire.Now(), DrainGracePeriod)
		}
	}
	return bind()
}

// AwaitingLastRequest reports whether the connection is waiting for its last request during a drain. SetupDone clears
// this.
func (c *Conn) AwaitingLastRequest() bool { return c.awaitingLastRequest }

// SetupDone records that the PROXY header and TLS handshake, if any, are complete.
func (c *Conn) SetupDone() { c.awaitingLastRequest = false }
