package wire

import (
	"bytes"
	"crypto/tls"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// errWouldBlock is returned to crypto/tls when no more data is available. It is a temporary error, so the read can be
// retried.
var errWouldBlock net.Error = wouldBlockError{}

type wouldBlockError struct{}

func (wouldBlockError) Error() string   { return "read would block" }
func (wouldBlockError) Timeout() bool   { return true }
func (wouldBlockError) Temporary() bool { return true }

const (
	// recordBufferSize fits one full TLS record, so a small message takes one read.
	recordBufferSize = 17 << 10
	// maxPooledBufferSize is the largest output buffer that is returned to the pool.
	maxPooledBufferSize = 256 << 10
)

var (
	recordInputPool  = sync.Pool{New: func() any { return new([recordBufferSize]byte) }}
	recordOutputPool = sync.Pool{New: func() any { return new(bytes.Buffer) }}
)

// tlsRecordConn is the net.Conn underneath crypto/tls. Its reads block, except inside a Serve callback. While corked, it
// batches records into a single write. It holds a buffer only while the buffer contains data.
type tlsRecordConn struct {
	net.Conn // the underlying connection, used only for its addresses
	socket   *Socket
	tls      *tls.Conn

	inServeCallback    bool                    // a Socket.Serve callback is running, so reads must not block
	socketDrained      bool                    // a read in the current Serve callback emptied the socket; skip further reads
	readUntilEAGAIN    bool                    // keep reading after a short read; see Stream.ReadLoop
	hasReadData        bool                    // application data has been read, which ends the setup; see ack.go
	capturedFirstBytes []byte                  // a copy of the first bytes read from the peer, up to the slice's capacity; see Stream.CaptureFirstBytes
	inBuf              *[recordBufferSize]byte // inBuf[readPos:writePos] is not yet consumed by crypto/tls; nil if empty
	readPos, writePos  int

	mu     sync.Mutex // guards the output: a reader may answer a TLS key update while another goroutine writes
	corked bool
	outBuf *bytes.Buffer // unsent records, or nil
}

func newRecordConn(s *Socket) *tlsRecordConn { return &tlsRecordConn{Conn: s.conn, socket: s} }

// enterCallback marks the start of a Socket.Serve callback, during which reads do not block.
func (c *tlsRecordConn) enterCallback() {
	c.inServeCallback = true
	c.socketDrained = false
}

func (c *tlsRecordConn) leaveCallback() {
	c.inServeCallback = false
	c.socketDrained = false
}

// errResumableTimeout stands for ErrTimeout below crypto/tls, which repeats an error forever unless it is a temporary net.Error.
var errResumableTimeout = os.ErrDeadlineExceeded

func (c *tlsRecordConn) Read(p []byte) (int, error) {
	if c.inBuf == nil {
		if err := c.fill(); err == ErrTimeout && c.hasReadData {
			return 0, errResumableTimeout
		} else if err != nil {
			return 0, err
		}
	}
	n := copy(p, c.inBuf[c.readPos:c.writePos])
	if more := min(n, cap(c.capturedFirstBytes)-len(c.capturedFirstBytes)); more > 0 {
		c.capturedFirstBytes = append(c.capturedFirstBytes, p[:more]...)
	}
	c.readPos += n
	if c.readPos == c.writePos {
		c.ReleaseBuffer()
	}
	return n, nil
}

func (c *tlsRecordConn) fill() (err error) {
	if !c.hasReadData {
		c.socket.AcknowledgePromptly()
	}
	if c.socketDrained {
		return errWouldBlock
	}
	if c.inServeCallback {
		err = c.fillNow()
		c.socketDrained = c.writePos < recordBufferSize && !c.readUntilEAGAIN
	} else {
		err = c.recordFill(c.socket.ReadPooled(c))
	}
	if err == syscall.EAGAIN {
		return errWouldBlock
	}
	return err
}

// fillNow reads into the empty input buffer without blocking.
func (c *tlsRecordConn) fillNow() error {
	return c.recordFill(ReadNow(uintptr(c.socket.fd), c.AcquireBuffer()))
}

// recordFill applies the result of a read into the input buffer, and returns err.
func (c *tlsRecordConn) recordFill(n int, err error) error {
	c.readPos = 0
	c.writePos = n
	if err != nil && c.inBuf != nil {
		c.ReleaseBuffer()
	}
	return err
}

// AcquireBuffer implements BufferProvider, so that a handshake that waits for its peer holds no buffer.
func (c *tlsRecordConn) AcquireBuffer() []byte {
	c.inBuf = recordInputPool.Get().(*[recordBufferSize]byte)
	return c.inBuf[:]
}

// ReleaseBuffer implements BufferProvider.
func (c *tlsRecordConn) ReleaseBuffer() {
	recordInputPool.Put(c.inBuf)
	c.inBuf = nil
}

// cork buffers all records written until uncork.
func (c *tlsRecordConn) cork() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.corked = true
}

// Write implements net.Conn. p is one record; it is queued behind any unsent records.
func (c *tlsRecordConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.outBuf == nil {
		if !c.corked {
			return c.socket.Write(p)
		}
		c.outBuf = recordOutputPool.Get().(*bytes.Buffer)
	}
	return c.outBuf.Write(p)
}

// uncork ends buffering and sends the buffered TLS records with write, which is the socket's Write or TryWrite.
// Unwritten data stays buffered.
func (c *tlsRecordConn) uncork(write func([]byte) (int, error)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.corked = false
	return c.flush(write)
}

// flush sends the buffered records with write. Like unsentLen, it needs c.mu, unless a Relay has the only use of c.
func (c *tlsRecordConn) flush(write func([]byte) (int, error)) error {
	if c.outBuf == nil {
		return nil
	}
	n, err := write(c.outBuf.Bytes())
	c.outBuf.Next(n)
	if c.outBuf.Len() == 0 || err != nil {
		c.outBuf.Reset()
		if c.outBuf.Cap() <= maxPooledBufferSize {
			recordOutputPool.Put(c.outBuf)
		}
		c.outBuf = nil
	}
	return err
}

func (c *tlsRecordConn) unsentLen() int {
	if c.outBuf == nil {
		return 0
	}
	return c.outBuf.Len()
}

func (c *tlsRecordConn) hasUnsentRecords() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outBuf != nil
}

func (c *tlsRecordConn) Close() error { return c.socket.Close() }

// PeerClosed lets a callback of the handshake, which gets c, find out whether the peer has given up.
// It follows a wait, so it is a checkpoint.
func (c *tlsRecordConn) PeerClosed() bool {
	c.socket.pacer().Checkpoint()
	return c.socket.PeerClosed()
}

// The deadline methods do nothing, because the Socket's timeouts apply.
func (c *tlsRecordConn) SetDeadline(time.Time) error      { return nil }
func (c *tlsRecordConn) SetReadDeadline(time.Time) error  { return nil }
func (c *tlsRecordConn) SetWriteDeadline(time.Time) error { return nil }
