package wire

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"syscall"
	"time"
)

// Stream is a Socket with optional TLS.
type Stream struct {
	Socket
	records *recordConn // holds the TLS connection; nil for plaintext
}

// CapturePrefix makes StartTLS record the first n bytes from the peer, for TakePrefix.
func (s *Stream) CapturePrefix(n int) {
	s.records = newRecordConn(&s.Socket)
	s.records.prefix = make([]byte, 0, n)
}

// TakePrefix returns the bytes recorded by CapturePrefix, possibly fewer than requested, and drops its reference to
// them.
func (s *Stream) TakePrefix() []byte {
	first := s.records.prefix
	s.records.prefix = nil
	return first
}

// StartTLS performs the TLS handshake as server or client, within timeout.
func (s *Stream) StartTLS(cfg *tls.Config, server bool, timeout time.Duration) error {
	s.SetReadTimeout(Now(), timeout)
	s.SetWriteTimeout(timeout)
	if s.records == nil {
		s.records = newRecordConn(&s.Socket)
	}
	if server {
		s.records.tls = tls.Server(s.records, cfg)
	} else {
		s.records.tls = tls.Client(s.records, cfg)
	}
	err := s.records.tls.HandshakeContext(context.Background())
	s.readOp = nil // not needed by a connection that waits in Serve
	return err
}

// TLS returns the TLS connection, or nil for a plaintext stream.
func (s *Stream) TLS() *tls.Conn {
	if s.records == nil {
		return nil
	}
	return s.records.tls
}

// IsPlaintext reports whether the stream has no TLS, so that splice and sendfile can be used.
func (s *Stream) IsPlaintext() bool { return s.records == nil }

// ReadNow reads without blocking, inside a Serve callback. On a plaintext stream a short read means that the socket is
// drained; with TLS only syscall.EAGAIN does. See Drained.
func (s *Stream) ReadNow(fd uintptr, p []byte) (int, error) {
	if s.records == nil {
		return ReadNow(fd, p)
	}
	n, err := s.readTLS(p)
	if err == errAgain {
		return 0, syscall.EAGAIN
	}
	return n, err
}

// readTLS returns either data or an error. crypto/tls returns both if EOF arrived with the last data, and returns the
// EOF again on the next read.
func (s *Stream) readTLS(p []byte) (int, error) {
	n, err := s.records.tls.Read(p)
	if n > 0 {
		return n, nil
	}
	return 0, err
}

// Drained reports whether a ReadNow that returned n bytes into a buffer of the given size consumed all available data.
func (s *Stream) Drained(n, size int) bool {
	return s.IsPlaintext() && n < size
}

// HasUnread reports whether the TLS layer has buffered unread data or EOF. It checks by reading one byte without
// touching the socket. If it returns true, that byte is lost and the stream must be closed.
func (s *Stream) HasUnread() bool {
	if s.records == nil {
		return false
	}
	s.records.drained = true
	defer s.records.leaveCallback()
	var one [1]byte
	_, err := s.readTLS(one[:])
	return err != errAgain
}

// Serve is like Socket.Serve, with TLS support.
func (s *Stream) Serve(ready func(fd uintptr) bool) error {
	if s.records == nil {
		return s.Socket.Serve(ready)
	}
	defer s.records.leaveCallback()
	return s.Socket.Serve(func(fd uintptr) bool {
		s.records.enterCallback()
		return ready(fd)
	})
}

// Write writes all of p. With TLS, all records go out in one write.
func (s *Stream) Write(p []byte) (int, error) {
	if s.records == nil {
		return s.Socket.Write(p)
	}
	return s.writeTLS(p, s.Socket.Write)
}

// writeTLS encrypts p and passes all records to one call of write.
func (s *Stream) writeTLS(p []byte, write func([]byte) (int, error)) (int, error) {
	s.records.cork()
	n, err := s.records.tls.Write(p)
	return n, cmp.Or(err, s.records.uncork(write))
}

// TryWrite is like Socket.TryWrite, with TLS support. With TLS it always consumes all of p and buffers the unsent
// records; see Pending.
func (s *Stream) TryWrite(p []byte) (int, error) {
	if s.records == nil {
		return s.Socket.TryWrite(p)
	}
	return s.writeTLS(p, s.Socket.TryWrite)
}

// Pending reports whether TryWrite left unsent TLS records. The next Write, even an empty one, sends them first.
func (s *Stream) Pending() bool { return s.records != nil && s.records.pending() }

// Read blocks until data is available and reads it.
func (s *Stream) Read(p []byte) (int, error) {
	if s.records == nil {
		return s.Socket.Read(p)
	}
	return s.readTLS(p)
}

// ReadPooled is like Socket.ReadPooled. With TLS, which has its own buffers, it acquires the buffer immediately.
func (s *Stream) ReadLent(buffers BufferProvider) (int, error) {
	if s.records == nil {
		return s.Socket.ReadPooled(buffers)
	}
	return s.readTLS(buffers.AcquireBuffer())
}

// RoundTrip writes out and reads the first bytes of the response into a buffer from buffers; see Socket.RoundTrip.
func (s *Stream) RoundTrip(out []byte, buffers BufferProvider) (int, error) {
	if s.records == nil {
		return s.Socket.RoundTrip(out, buffers)
	}
	if _, err := s.writeTLS(out, s.writeRequest); err != nil {
		return 0, err
	}
	return s.readTLS(buffers.AcquireBuffer())
}

// CloseNotify sends the TLS close_notify alert (RFC 8446, 6.1) without blocking. No other write may be in progress.
func (s *Stream) CloseNotify() {
	if s.TLS() == nil {
		return
	}
	s.records.cork()
	_ = s.records.tls.CloseWrite()          // fails if the handshake did not complete
	_ = s.records.uncork(s.Socket.TryWrite) // fails if the peer is gone
}

// CloseWrite shuts down the write side, so the peer sees EOF.
func (s *Stream) CloseWrite() error {
	if s.records != nil {
		return s.records.tls.CloseWrite()
	}
	if half, ok := s.conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

var readBuffers = sync.Pool{New: func() any { return new([16 << 10]byte) }}

// ReadLoop calls handle for every chunk received, until the peer closes its side (io.EOF), handle fails, or the read times
// out. At each timeout it calls deadline, and returns ErrTimeout unless that extends the wait. It holds no buffer while
// blocked.
func (s *Stream) ReadLoop(handle func(p []byte) error, deadline func() (until int64)) error {
	// Do not stop at a short read: a FIN that arrived with the last data triggers no event of its own.
	if s.records != nil {
		s.records.readUntilEAGAIN = true
	}
	var readErr error
	ready := func(fd uintptr) bool {
		buf := readBuffers.Get().(*[16 << 10]byte)
		defer readBuffers.Put(buf)
		for {
			n, err := s.ReadNow(fd, buf[:])
			if err == syscall.EAGAIN {
				return false
			}
			if err != nil {
				readErr = err
				return true
			}
			if readErr = handle(buf[:n]); readErr != nil {
				return true
			}
		}
	}
	for {
		s.deadline = deadline()
		err := s.Serve(ready)
		if errors.Is(err, ErrTimeout) && deadline() > Now() {
			continue
		}
		if err != nil {
			return err
		}
		return readErr
	}
}
