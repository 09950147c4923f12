package wire

import (
	"bytes"
	"crypto/tls"
	"net"
	"sync"
	"syscall"
	"time"
)

// errAgain is what crypto/tls is told when no more record bytes are there: a
// temporary error, after which it can be called again.
var errAgain net.Error = againError{}

type againError struct{}

func (againError) Error() string   { return "no bytes yet" }
func (againError) Timeout() bool   { return true }
func (againError) Temporary() bool { return true }

const (
	// recordSize holds one whole record, so that a small message is one read.
	recordSize = 17 << 10
	// maxPooled is the size up to which a buffer of output is used again.
	maxPooled = 256 << 10
)

var (
	inBuffers  = sync.Pool{New: func() any { return new([recordSize]byte) }}
	outBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}
)

// records is the net.Conn that crypto/tls reads records from and writes them to.
// Its reads wait like any connection's, but not inside a Serve callback. While
// it is corked it gathers records, to be written at once. It has a buffer only
// while that holds bytes.
type records struct {
	net.Conn // of the socket, for its addresses
	s        *Socket
	tls      *tls.Conn

	inside     bool              // a Serve callback runs
	drained    bool              // the socket is not asked: the last read of this callback emptied it
	untilEmpty bool              // a short read does not set drained, see Each
	first      []byte            // the first bytes read, up to its capacity
	in         *[recordSize]byte // read from the socket, and from r to w not by crypto/tls; nil: nothing is
	r, w       int

	mu     sync.Mutex // a reader may have to answer a key update while another goroutine writes
	corked bool
	out    *bytes.Buffer // records that wait; nil: none do
}

func newRecords(s *Socket) *records { return &records{Conn: s.conn, s: s} }

// enter begins the work of one Serve callback.
func (c *records) enter() { c.inside, c.drained = true, false }

// leave ends it.
func (c *records) leave() { c.inside, c.drained = false, false }

// Read implements net.Conn.
func (c *records) Read(p []byte) (int, error) {
	if c.in == nil {
		if err := c.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, c.in[c.r:c.w])
	if more := min(n, cap(c.first)-len(c.first)); more > 0 {
		c.first = append(c.first, p[:more]...)
	}
	if c.r += n; c.r == c.w {
		c.freeIn()
	}
	return n, nil
}

func (c *records) fill() (err error) {
	if c.drained {
		return errAgain
	}
	c.in, c.r = inBuffers.Get().(*[recordSize]byte), 0
	if c.inside {
		c.w, err = ReadNow(uintptr(c.s.fd), c.in[:])
		c.drained = c.w < recordSize && !c.untilEmpty
	} else {
		c.w, err = c.s.Read(c.in[:])
	}
	if err != nil {
		c.freeIn()
	}
	if err == syscall.EAGAIN {
		return errAgain
	}
	return err
}

func (c *records) freeIn() {
	inBuffers.Put(c.in)
	c.in = nil
}

// cork gathers the records that are written from now on, until uncork.
func (c *records) cork() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.corked = true
}

// Write implements net.Conn; p is one record, which overtakes none that waits.
func (c *records) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.out == nil {
		if !c.corked {
			return c.s.Write(p)
		}
		c.out = outBuffers.Get().(*bytes.Buffer)
	}
	return c.out.Write(p)
}

// uncork gives what was gathered to the socket's Write or Offer. What an Offer leaves is pending.
func (c *records) uncork(write func([]byte) (int, error)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.corked = false; c.out == nil {
		return nil
	}
	n, err := write(c.out.Bytes())
	if c.out.Next(n); c.out.Len() == 0 || err != nil {
		if c.out.Reset(); c.out.Cap() <= maxPooled {
			outBuffers.Put(c.out)
		}
		c.out = nil
	}
	return err
}

func (c *records) pending() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.out != nil
}

// Close implements net.Conn.
func (c *records) Close() error { return c.s.Close() }

// SetDeadline implements net.Conn; the Socket's own limits hold instead.
func (c *records) SetDeadline(time.Time) error { return nil }

// SetReadDeadline implements net.Conn, see SetDeadline.
func (c *records) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline implements net.Conn, see SetDeadline.
func (c *records) SetWriteDeadline(time.Time) error { return nil }
