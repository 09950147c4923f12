// Package client manages accepted client connections independently of the application protocol. It reads the PROXY
// protocol header, performs the TLS handshake, parks idle connections, and wakes or closes them on a reload or graceful
// shutdown.
package client

import (
	"crypto/tls"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/wire"
)

// Conn is a client connection. One goroutine reads from it and changes its state. Its ConnSet may wake it or shut it
// down from other goroutines; any further concurrent use is up to the protocol.
type Conn struct {
	ConnInfo
	wire.Stream
	set      *ConnSet
	Listener *listen.Socket // the listener that accepted it
	// ConfigGeneration is the low 32 bits of the configuration generation that the connection was last bound to.
	ConfigGeneration uint32
	idleSinceStamp   atomic.Int32 // when the connection became idle; see SetIdleSince

	awaitingRequestInDrain bool // during a graceful shutdown, the connection stays open for one last request
	wasShed                bool // guarded by set.mu
	state                  atomic.Int32
	parkState              *parkState // nil until the connection first waits without a goroutine; see Park
}

// ipAddr is a net.Addr with an IP address.
type ipAddr interface{ AddrPort() netip.AddrPort }

// Init initializes c from an accepted connection.
func (c *Conn) Init(set *ConnSet, nc net.Conn, socket *listen.Socket) error {
	c.set = set
	c.Listener = socket
	c.Number = set.numAccepted.Add(1)
	c.Start = time.Now()
	if err := c.Stream.Init(nc); err != nil {
		return err
	}
	if accepted, ok := nc.(*listen.Conn); ok {
		c.Start = c.Start.Add(-accepted.TimeSinceDeferredAccept())
		c.copyHandoffInfo(accepted.Handoff)
	}
	if remote, ok := nc.RemoteAddr().(ipAddr); ok {
		c.Remote = remote.AddrPort()
		if local, ok := nc.LocalAddr().(ipAddr); ok { // not after a handoff to a Unix socket
			c.Local = local.AddrPort()
		}
		c.RemoteText = c.Remote.Addr().AppendTo(make([]byte, 0, len("255.255.255.255")))
		return nil
	}
	c.RemoteText = []byte("unix:")
	if u, ok := nc.LocalAddr().(*net.UnixAddr); ok {
		c.UnixPath = u.Name
	}
	return nil
}

// handoffTLSInfo is the TLS information of a connection that another listener of this process passed on, copied from the
// original client connection. No handshake took place on this connection.
type handoffTLSInfo struct{ TLSInfo }

// copyHandoffInfo copies the PROXY header and the TLS information from the original client connection, if another listener of this
// process passed c on.
func (c *Conn) copyHandoffInfo(h *listen.HandoffInfo) {
	if h == nil {
		return
	}
	origin, ok := h.ClientInfo.(*ConnInfo)
	if !ok {
		return
	}
	c.Proxied = origin.Proxied
	if origin.TLS != nil {
		c.ConnInfo.TLS = handoffTLSInfo{origin.TLS}
	}
}

// A AttachConfigFunc attaches a connection to the current configuration and sets its ConfigGeneration. It returns false
// if that configuration does not serve the connection, which must then be closed.
type AttachConfigFunc func() bool

// peekFirstByte waits for the first byte without consuming it. Until then the connection counts as idle, and it returns
// wire.ErrInterrupted if idle connections are being closed.
func (c *Conn) peekFirstByte(timeout time.Duration, bind AttachConfigFunc) (byte, error) {
	c.SetReadTimeout(wire.Now(), timeout)
	c.SetIdleSince(wire.Now(), false)
	c.awaitingRequestInDrain = false // the read timeout set above replaces any DrainGrace that began before the PROXY header
	for {
		c.MarkIdle()
		first, err := c.PeekByte()
		c.MarkBusy()
		if err == wire.ErrTimeout && c.awaitingRequestInDrain {
			return 0, wire.ErrInterrupted
		}
		if err != wire.ErrInterrupted || !c.ShouldStayOpenAfterWake(false, bind) {
			return first, err
		}
	}
}

// ReadProxyHeader reads the PROXY protocol header.
func (c *Conn) ReadProxyHeader(timeout time.Duration, bind AttachConfigFunc) error {
	if _, err := c.peekFirstByte(timeout, bind); err == wire.ErrInterrupted || err == wire.ErrTimeout {
		return err
	}
	c.WaitMeter().BeginWait()
	h, err := listen.ReadProxyHeader(c.Stream.Conn(), timeout)
	c.WaitMeter().EndWait(0)
	c.InvalidateCachedDeadline()
	if err != nil {
		return err
	}
	c.Proxied = &ProxyHeader{Source: h.Source, Destination: h.Destination, TLVs: h.TLVsByType()}
	return nil
}

// HandshakeOptions configures the TLS handshake of a connection.
type HandshakeOptions struct {
	Timeout      time.Duration
	AttachConfig AttachConfigFunc
	// SelectServer picks the server by SNI. It is called during each handshake.
	SelectServer func(hello *tls.ClientHelloInfo, helloInfo *tlsconfig.ClientHello) *tlsconfig.Server
	// VerifyClientCert verifies the client certificate.
	VerifyClientCert func(*tls.ConnectionState) tlsconfig.VerifyResult
	// NeedsClientHello reports whether any variable uses the ClientHello. If not, SelectServer gets a nil *tlsconfig.ClientHello.
	NeedsClientHello func() bool
}

// StartTLS performs the TLS handshake. If the first byte is a letter rather than a TLS handshake record (22), it
// consumes nothing and sets plain.
func (c *Conn) StartTLS(h *HandshakeOptions) (plain bool, err error) {
	first, err := c.peekFirstByte(h.Timeout, h.AttachConfig)
	if err != nil {
		return false, err
	}
	if first >= 'A' && first <= 'z' {
		return true, nil
	}
	if c.ClosedDuringOverload() { // the client has given up in the queue; serving it would make those behind it give up too
		return false, io.EOF
	}
	needsHello := h.NeedsClientHello()
	if needsHello {
		c.CaptureFirstBytes(tlsconfig.HelloPrefixLen)
	}
	var helloInfo *tlsconfig.ClientHello
	var challenge *tlsconfig.Server
	config := tlsconfig.ListenerConfig(func(hello *tls.ClientHelloInfo) *tlsconfig.Server {
		if needsHello {
			helloInfo = tlsconfig.NewClientHello(hello)
		}
		s := h.SelectServer(hello, helloInfo)
		challenge = s.ACMEChallengeServer(hello)
		if challenge != nil {
			return challenge
		}
		return s
	})
	c.set.memTrimmer.addTLSConn(c.set.tasks)
	c.WaitMeter().BeginWait()
	err = c.Stream.StartTLS(config, true, h.Timeout)
	c.WaitMeter().EndWait(0)
	if err != nil {
		return false, err
	}
	if challenge != nil {
		return false, wire.ErrInterrupted // this was an ACME TLS-ALPN-01 challenge, so close the connection after the handshake
	}
	c.set.memTrimmer.recordConnSetup()
	state := c.Stream.TLS().ConnectionState()
	info := tlsconfig.NewConnInfo(&state, h.VerifyClientCert(&state))
	if helloInfo != nil {
		info.Hello = helloInfo.WithSessionID(c.TakeCapturedBytes())
	}
	c.ConnInfo.TLS = info
	return false, nil
}

// Connection states, visible to other goroutines. The connection's own goroutine makes these transitions:
//
//	busy → idle        MarkIdle, before waiting for a request; SetIdleSince records the time for shed.go
//	busy → partial     MarkPartialRequest, before waiting for the rest of a header
//	idle → parked      Park, after waiting for a second
//	any → busy         MarkBusy, when data arrives
//
// Other goroutines call wake to move an idle or parked connection to woken.
const (
	stateBusy           int32 = iota // handling a request, or not yet started
	stateIdle                        // waiting for a request; may be woken
	stateParked                      // idle, without a goroutine
	stateWoken                       // a drain or reload interrupted the idle connection, which is checking whether it may stay open
	statePartialRequest              // waiting for the rest of a request header; see MarkPartialRequest
	stateQUIC                        // a QUIC connection, which never changes state; see QUICController
)

// MarkIdle marks the connection as idle, so that a drain or reload may wake it (interrupt its read). If one happened
// while it was busy, it is woken immediately.
func (c *Conn) MarkIdle() {
	c.setState(stateIdle)
	if (c.IsDraining() && !c.awaitingRequestInDrain) || uint32(c.set.generation.Load()) != c.ConfigGeneration {
		c.wake()
	}
}

// setState changes the connection's state, unless another goroutine has just woken it. stateWoken must remain until
// MarkBusy sees it and clears the pending read interrupt.
func (c *Conn) setState(state int32) {
	for old := c.state.Load(); old != stateWoken && !c.state.CompareAndSwap(old, state); {
		old = c.state.Load()
	}
}

// MarkBusy marks the connection as handling a request. It cancels a concurrent wakeup by a drain or reload.
func (c *Conn) MarkBusy() {
	if c.state.Swap(stateBusy) == stateWoken {
		c.set.clearInterruptAndSetState(c, stateBusy)
	}
}

// ReturnToIdle clears the interrupt that woke the connection and returns it to the idle state.
func (c *Conn) ReturnToIdle() { c.set.clearInterruptAndSetState(c, stateIdle) }

// Wake interrupts an idle connection, and resumes it if it is parked, so that it checks whether it may stay open. It may
// be called from any goroutine.
func (c *Conn) Wake() {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	c.wake()
}

// wake implements Wake. Callers on other goroutines must hold the ConnSet's lock.
func (c *Conn) wake() {
	switch {
	case c.state.CompareAndSwap(stateIdle, stateWoken):
		c.Interrupt()
	case c.state.CompareAndSwap(stateParked, stateWoken):
		c.Interrupt()
		c.set.dispatch(connTask{parkedConn: c})
	}
}

const (
	// DrainGracePeriod is how long a client that has had a response may still send a request once the process starts draining.
	DrainGracePeriod = time.Second
	// FirstRequestLimit is how long after its accept a connection without a request may delay a shutdown. It outlasts three
	// retransmissions of a client's first packet.
	FirstRequestLimit = 10 * time.Second
)

// DrainGrace returns how long an idle connection may still send a request during a drain, or 0 if it keeps its normal timeouts. served
// reports whether it has had a response. If not, its client would take a close for a failure instead of connecting again.
func (c *Conn) DrainGrace(served bool) time.Duration {
	switch {
	case c.set.keepIdleOnDrain.Load():
		return 0
	case served:
		return DrainGracePeriod
	case c.set.stopping.Load():
		return max(FirstRequestLimit-time.Since(c.Start), DrainGracePeriod)
	}
	return 0
}

// ShouldStayOpenAfterWake reports whether an idle connection that was woken should stay open. During a drain it stays open
// for one last request, whose response announces the close. Closing immediately would race with a request already in
// flight. Being woken again neither ends nor extends that wait.
func (c *Conn) ShouldStayOpenAfterWake(served bool, bind AttachConfigFunc) bool {
	if c.ShouldShed() {
		return false
	}
	c.awaitingRequestInDrain = c.IsDraining()
	if grace := c.DrainGrace(served); c.awaitingRequestInDrain && grace > 0 {
		if now, end := wire.Now(), c.ReadDeadline(); end == 0 || end > now+int64(grace) {
			c.SetReadTimeout(now, grace)
		}
	}
	return bind()
}

// AwaitingRequestInDrain reports whether the connection is waiting for its last request during a drain. MarkHandshakesDone clears
// this.
func (c *Conn) AwaitingRequestInDrain() bool { return c.awaitingRequestInDrain }

// MarkHandshakesDone records that the PROXY header and TLS handshake, if any, are complete.
func (c *Conn) MarkHandshakesDone() { c.awaitingRequestInDrain = false }
