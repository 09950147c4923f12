package connect

import (
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Conn is a connection to a peer. It serves one exchange at a time.
type Conn struct {
	wire.Stream
	buffer

	// Peer is the connected peer. Reused is set if the connection served an earlier exchange.
	Peer   *upstream.Peer
	Reused bool

	profile      *Profile
	createdAt    int64 // wire.Now
	requests     int
	windowOpened bool // the receive window was enlarged

	// Links for the Group's idle lists.
	older, newer *Conn // per peer
	prev, next   *Conn // across the group
	idleSince    int64

	// PeerIdleTimeout is the idle timeout that the peer announced (Keep-Alive: timeout), or 0.
	PeerIdleTimeout time.Duration
}

// receiveWindow is how much of a long response the peer may send before any is read. It equals what an HTTP/2
// connection buffers of one response for a slow client.
const receiveWindow = 256 << 10

// OpenReceiveWindow enlarges the TCP receive window for a long response.
func (c *Conn) OpenReceiveWindow() {
	if !c.windowOpened {
		c.windowOpened = true
		c.GrowReceiveWindow(receiveWindow)
	}
}

// UseLargeReads prepares for reading a long response into memory. Until the connection returns to its group, reads into
// an empty buffer use a large one. TLS connections keep small buffers, because a read returns at most one record.
func (c *Conn) UseLargeReads(g *Group) {
	c.wantLarge, c.largeCount = c.IsPlaintext(), &g.largeCount
	c.OpenReceiveWindow()
}

// RoundTrip sends a request and waits until the first response bytes are buffered.
func (c *Conn) RoundTrip(out []byte) error {
	c.Begin()
	n, err := c.Stream.RoundTrip(out, c)
	c.w += n
	return err
}

// Begin counts a request that is sent with Write instead of RoundTrip.
func (c *Conn) Begin() {
	c.requests++
	c.Free()
}

// Fill waits for more bytes and appends them to the buffer. It returns io.EOF if the peer closed its side and
// io.ErrShortBuffer if the buffer is full.
func (c *Conn) Fill() error {
	if c.r == c.w {
		c.Free()
		n, err := c.Stream.ReadLent(c)
		c.w += n
		return err
	}
	p, err := c.makeSpace()
	if err != nil {
		return err
	}
	n, err := c.Stream.Read(p)
	c.w += n
	return err
}

// Read implements io.Reader, returning buffered bytes first.
func (c *Conn) Read(p []byte) (int, error) {
	if b := c.Buffered(); len(b) > 0 {
		n := copy(p, b)
		c.Consume(n)
		return n, nil
	}
	return c.Stream.Read(p)
}

// Close closes the connection immediately.
func (c *Conn) Close() error {
	c.Free()
	c.CloseNotify()
	return c.Stream.Close()
}

// idleExpired reports whether the connection has been idle for limit (0 means no limit), or so long that the peer may
// close it while a request is in transit.
func (c *Conn) idleExpired(limit time.Duration, now int64) bool {
	idle := time.Duration(now - c.idleSince)
	return limit > 0 && idle >= limit || c.PeerIdleTimeout > 0 && idle >= max(c.PeerIdleTimeout-time.Second, c.PeerIdleTimeout/2)
}

// isReusable reports whether the keepalive limits allow another exchange.
func (c *Conn) isReusable(k *Keepalive, now int64) bool {
	return c.requests < k.Requests && (k.Time <= 0 || now-c.createdAt < int64(k.Time))
}
