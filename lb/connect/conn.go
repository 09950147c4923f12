package connect

import (
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Conn is one connection to a peer. It is used by one exchange at a time.
type Conn struct {
	wire.Stream
	buffer

	// Peer is the peer it was made for; Reused tells that an exchange went
	// over it before.
	Peer   *upstream.Peer
	Reused bool

	profile  *Profile
	born     int64 // wire.Now
	requests int
	open     bool // the peer may send much ahead

	// The lists of a Group; see there.
	older, newer *Conn // of the same peer
	prev, next   *Conn // of the whole group
	since        int64 // idle since

	// Patience is for how long the peer says that it keeps the connection when it
	// is idle (Keep-Alive: timeout); 0: it does not say.
	Patience time.Duration
}

// ahead is how much of a long reply the peer may send before any is read: as
// much as a connection of HTTP/2 holds of one for a slow client.
const ahead = 256 << 10

// AllowAhead lets the peer send much of a long reply before any is read.
func (c *Conn) AllowAhead() {
	if !c.open {
		c.open = true
		c.OpenWindow(ahead)
	}
}

// Enlarge prepares for a long reply that is read into memory, until the
// connection is put back into its group: reads that follow when nothing is buffered
// are large ones, and find much. One of TLS never finds more than a record.
func (c *Conn) Enlarge(g *Group) {
	c.long, c.larges = c.Plain(), &g.larges
	c.AllowAhead()
}

// RoundTrip sends a request and waits for the first bytes of the reply, which
// are buffered then.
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

// Fill waits for more bytes behind the buffered ones. io.EOF is the end of the
// peer's side, io.ErrShortBuffer a buffer that is full.
func (c *Conn) Fill() error {
	if c.r == c.w {
		c.Free()
		n, err := c.Stream.ReadLent(c)
		c.w += n
		return err
	}
	p, err := c.room()
	if err != nil {
		return err
	}
	n, err := c.Stream.Read(p)
	c.w += n
	return err
}

// Read takes buffered bytes first; io.EOF is the end.
func (c *Conn) Read(p []byte) (int, error) {
	if b := c.Buffered(); len(b) > 0 {
		n := copy(p, b)
		c.Consume(n)
		return n, nil
	}
	return c.Stream.Read(p)
}

// Close closes the connection at once.
func (c *Conn) Close() error {
	c.Free()
	c.CloseNotify()
	return c.Stream.Close()
}

// outlived tells whether a connection has been idle for too long: by our own
// limit, 0 for none, or so long that the peer is about to close it, and may do
// so while a request is on its way.
func (c *Conn) outlived(limit time.Duration, now int64) bool {
	idle := time.Duration(now - c.since)
	return limit > 0 && idle >= limit || c.Patience > 0 && idle >= max(c.Patience-time.Second, c.Patience/2)
}

// usable tells whether the connection may serve another exchange under the
// limits of its group.
func (c *Conn) usable(k *Keepalive, now int64) bool {
	return c.requests < k.Requests && (k.Time <= 0 || now-c.born < int64(k.Time))
}
