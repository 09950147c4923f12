// Package client holds the connections of clients, whatever is spoken on them:
// from accepting one over the PROXY header and the TLS handshake to the waking of
// idle ones when the configuration changes or the process drains.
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

// Conn is one client's connection. One goroutine reads from it and changes its
// state. The Set wakes it or shuts it down from others; who else may read or
// write meanwhile is the protocol's matter.
type Conn struct {
	Info
	wire.Stream
	set      *Set
	Listener *listen.Socket // that accepted it
	// Generation is the number of the configuration in which the connection was
	// given a place last, as far as 32 bits tell it.
	Generation uint32
	idleness   atomic.Int32 // see IdleSince

	hurried bool // it waits for a last request while the set drains
	state   atomic.Int32
	parking *parking // nil: a goroutine has it
}

// Init makes a Conn of an accepted connection.
func (c *Conn) Init(set *Set, nc net.Conn, socket *listen.Socket) error {
	c.set, c.Listener = set, socket
	c.Number, c.Start = set.accepted.Add(1), time.Now()
	if err := c.Stream.Init(nc); err != nil {
		return err
	}
	accepted, ok := nc.(*listen.Conn)
	if ok {
		c.Start = c.Start.Add(-accepted.Waited())
		c.takeOver(accepted.Handed)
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

// passed is the TLS of a client's connection that was spoken before this one was handed on. Nothing was agreed on here.
type passed struct{ TLS }

// takeOver notes what is known of a connection that was handed on.
func (c *Conn) takeOver(h *listen.Handing) {
	if h == nil {
		return
	}
	if known, ok := h.About.(*Info); ok && known.TLS != nil {
		c.Info.TLS = passed{known.TLS}
	}
}

// Place finds the connection a place in the current configuration, and sets
// Generation; false where it has none, so that the connection must end.
type Place func() bool

// firstByte waits for the first byte of a connection and leaves it there. Until
// then the connection is idle: what ends idle ones ends it, with
// wire.ErrInterrupted.
func (c *Conn) firstByte(within time.Duration, place Place) (byte, error) {
	c.ReadWithin(wire.Now(), within)
	c.IdleSince(wire.Now(), false)
	for {
		c.MarkIdle()
		first, err := c.PeekByte()
		c.MarkBusy()
		if err == wire.ErrTimeout && c.hurried {
			err = wire.ErrInterrupted
		}
		if err != wire.ErrInterrupted || !c.Stays(false, place) {
			return first, err
		}
	}
}

// ReadProxy reads the header of the PROXY protocol.
func (c *Conn) ReadProxy(within time.Duration, place Place) error {
	if _, err := c.firstByte(within, place); err == wire.ErrInterrupted || err == wire.ErrTimeout {
		return err
	}
	h, err := listen.ReadProxy(c.Stream.Conn(), within)
	c.DeadlineLost()
	if err != nil {
		return err
	}
	c.Proxied = &Proxied{Source: h.Source, Destination: h.Destination, TLVs: h.Values()}
	return nil
}

// Handshake is how a connection comes to speak TLS.
type Handshake struct {
	Within time.Duration
	Place  Place
	// Choose finds the server by the name that a client asks for. It is called
	// anew for each connection, during the handshake.
	Choose func(hello *tls.ClientHelloInfo, offer *cert.Hello) *cert.Server
	// Verify judges the certificate of the client.
	Verify func(*tls.ConnectionState) cert.Verification
	// Notes tells whether variables need what the client offers; else offer is nil.
	Notes func() bool
}

// StartTLS makes the handshake. plain: the client begins with a letter, where a
// record of TLS begins with 22; nothing was read then.
func (c *Conn) StartTLS(h *Handshake) (plain bool, err error) {
	first, err := c.firstByte(h.Within, h.Place)
	if err != nil {
		return false, err
	}
	if first >= 'A' && first <= 'z' {
		return true, nil
	}
	notes := h.Notes()
	if notes {
		c.NoteFirst(cert.HelloHead)
	}
	var offer *cert.Hello
	config := cert.Front(func(hello *tls.ClientHelloInfo) *cert.Server {
		if notes {
			offer = cert.NewHello(hello)
		}
		return h.Choose(hello, offer)
	})
	if err := c.Stream.StartTLS(config, true, h.Within); err != nil {
		return false, err
	}
	c.set.trimmer.note()
	state := c.Stream.TLS().ConnectionState()
	info := cert.NewInfo(&state, h.Verify(&state))
	if offer != nil {
		info.Hello = offer.WithSession(c.First())
	}
	c.Info.TLS = info
	return false, nil
}

// The states of a connection, as others may see them. Its own goroutine goes
//
//	busy → idle        by MarkIdle, before it waits for a request; IdleSince tells relieve.go from when
//	busy → partial     by MarkPartial, before it waits for the rest of a head
//	idle → parked      by Park, when that wait has lasted for a second
//	any → busy         by MarkBusy, when bytes have come
//
// and others make an idle or parked one woken, by wake.
const (
	busy    int32 = iota // something is in work, or has not begun
	idle                 // nothing is lost when the connection is woken
	parked               // likewise, and no goroutine has it
	woken                // it was, and looks whether it may stay
	partial              // see MarkPartial
)

// MarkIdle says that the connection may be woken. What would have woken it a
// moment ago does so now.
func (c *Conn) MarkIdle() {
	c.become(idle)
	if c.Leaving() && !c.hurried || uint32(c.set.generation.Load()) != c.Generation {
		c.wake()
	}
}

// become changes the state, unless the connection was woken: only by that does MarkBusy know of the Interrupt.
func (c *Conn) become(state int32) {
	for was := c.state.Load(); was != woken && !c.state.CompareAndSwap(was, state); {
		was = c.state.Load()
	}
}

// MarkBusy says that something has begun. If the connection was woken in this
// very moment that comes first.
func (c *Conn) MarkBusy() {
	if c.state.Swap(busy) == woken {
		c.set.settle(c, busy)
	}
}

// Woken takes note of a waking, after which the connection is idle as before.
func (c *Conn) Woken() { c.set.settle(c, idle) }

// wake makes an idle connection look whether it may stay; the set's lock must
// be held by callers on other goroutines.
func (c *Conn) wake() {
	switch {
	case c.state.CompareAndSwap(idle, woken):
		c.Interrupt()
	case c.state.CompareAndSwap(parked, woken):
		c.Interrupt()
		c.set.workers.serve(accepted{parked: c})
	}
}

// LeaveAfter is how long a client may still ask for something when the process
// drains.
const LeaveAfter = time.Second

// Stays tells whether a connection that was woken goes on waiting. While the set
// drains it does for a last request: its client may be about to send one, which is
// answered with the word that the connection ends. Closing it would meet that on its
// way.
func (c *Conn) Stays(served bool, place Place) bool {
	if c.Unneeded() {
		return false
	}
	if c.Leaving() {
		if c.hurried {
			return false
		}
		c.hurried = true
		if !served || !c.set.patient.Load() {
			c.ReadWithin(wire.Now(), LeaveAfter)
		}
	}
	return place()
}

// Hurried tells whether the connection waits for a last request because the set
// drains; Begun ends that.
func (c *Conn) Hurried() bool { return c.hurried }

// Begun says that what comes before the first request is done.
func (c *Conn) Begun() { c.hurried = false }
