package wire

import (
	"bytes"
	"crypto/tls"
	"net"
	"sync"
	"syscall"
	"time"
)

// errAgain is returned to crypto/tls when no more data is available. It is a temporary error, so the read can be
// retried.
var errAgain net.Error = againError{}

type againError struct{}

func (againError) Error() string   { return "no bytes yet" }
func (againError) Timeout() bool   { return true }
func (againError) Temporary() bool { return true }

const (
	// recordSize fits one full TLS record, so a small message takes one read.
	recordSize = 17 << 10
	// maxPooledSize is the largest output buffer that is returned to the pool.
	maxPooledSize = 256 << 10
)

var (
	inBuffers  = sync.Pool{New: func() any { return new([recordSize]byte) }}
	outBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}
)

// recordConn is the net.Conn underneath crypto/tls. Its reads block, except inside a Serve callback. While corked, it
// batches records into a single write. It holds a buffer only while the buffer contains data.
type recordConn struct {
	net.Conn // the socket's, used for its addresses
	s        *Socket
	tls      *tls.Conn

	inCallback      bool              // a Serve callback is running
	drained         bool              // the last read in this callback emptied the socket; skip further reads
	readUntilEAGAIN bool              // a short read does not set drained; see Each
	prefix          []byte            // records the first bytes read, up to its capacity
	in              *[recordSize]byte // in[r:w] is not yet consumed by crypto/tls; nil if empty
	r, w            int

	mu     sync.Mutex // a reader may respond to a key update while another goroutine writes
	corked bool
	out    *bytes.Buffer // unsent records, or nil
}

func newRecordConn(s *Socket) *recordConn { return &recordConn{Conn: s.conn, s: s} }

// enterCallback marks the start of a Serve callback.
func (c *recordConn) enterCallback() { c.inCallback, c.drained = true, false }

func (c *recordConn) leaveCallback() { c.inCallback, c.drained = false, false }

// Read implements net.Conn.
func (c *recordConn) Read(p []byte) (int, error) {
	if c.in == nil {
		if err := c.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, c.in[c.r:c.w])
	if more := min(n, cap(c.prefix)-len(c.prefix)); more > 0 {
		c.prefix = append(c.prefix, p[:more]...)
	}
	if c.r += n; c.r == c.w {
		c.releaseInput()
	}
	return n, nil
}

func (c *recordConn) fill() (err error) {
	if c.drained {
		return errAgain
	}
	c.in, c.r = inBuffers.Get().(*[recordSize]byte), 0
	if c.inCallback {
		c.w, err = ReadNow(uintptr(c.s.fd), c.in[:])
		c.drained = c.w < recordSize && !c.readUntilEAGAIN
	} else {
		c.w, err = c.s.Read(c.in[:])
	}
	if err != nil {
		c.releaseInput()
	}
	if err == syscall.EAGAIN {
		return errAgain
	}
	return err
}

func (c *recordConn) releaseInput() {
	inBuffers.Put(c.in)
	c.in = nil
}

// cork buffers all records written until uncork.
func (c *recordConn) cork() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.corked = true
}

// Write implements net.Conn. p is one record; it is queued behind any unsent records.
func (c *recordConn) Write(p []byte) (int, error) {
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

// uncork passes the buffered records to write, the socket's Write or TryWrite. Unwritten data stays pending.
func (c *recordConn) uncork(write func([]byte) (int, error)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.corked = false; c.out == nil {
		return nil
	}
	n, err := write(c.out.Bytes())
	if c.out.Next(n); c.out.Len() == 0 || err != nil {
		if c.out.Reset(); c.out.Cap() <= maxPooledSize {
			outBuffers.Put(c.out)
		}
		c.out = nil
	}
	return err
}

func (c *recordConn) pending() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.out != nil
}

// Close implements net.Conn.
func (c *recordConn) Close() error { return c.s.Close() }

// SetDeadline implements net.Conn. It does nothing, because the Socket's timeouts apply.
func (c *recordConn) SetDeadline(time.Time) error { return nil }

// SetReadDeadline implements net.Conn, see SetDeadline.
func (c *recordConn) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline implements net.Conn, see SetDeadline.
func (c *recordConn) SetWriteDeadline(time.Time) error { return nil }
