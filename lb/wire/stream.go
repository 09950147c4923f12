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
	recordLayer *tlsRecordConn // holds the TLS connection; nil for plaintext
}

// CaptureFirstBytes makes StartTLS record the first n bytes from the peer, for TakeCapturedBytes.
func (s *Stream) CaptureFirstBytes(n int) {
	s.recordLayer = newRecordConn(&s.Socket)
	s.recordLayer.capturedFirstBytes = make([]byte, 0, n)
}

// TakeCapturedBytes returns the bytes recorded by CaptureFirstBytes, possibly fewer than requested, and drops its reference to
// them.
func (s *Stream) TakeCapturedBytes() []byte {
	first := s.recordLayer.capturedFirstBytes
	s.recordLayer.capturedFirstBytes = nil
	return first
}

// StartTLS performs the TLS handshake as server or client, within timeout.
func (s *Stream) StartTLS(cfg *tls.Config, server bool, timeout time.Duration) error {
	s.SetReadTimeout(Now(), timeout)
	s.SetWriteTimeout(timeout)
	if s.recordLayer == nil {
		s.recordLayer = newRecordConn(&s.Socket)
	}
	if server {
		s.recordLayer.tls = tls.Server(s.recordLayer, cfg)
	} else {
		s.recordLayer.tls = tls.Client(s.recordLayer, cfg)
	}
	err := s.recordLayer.tls.HandshakeContext(context.Background())
	s.readOp = nil // free the handshake's readOp; reads through Serve do not need it
	if server && err == nil {
		s.AcknowledgePromptly() // the start of the request may already be buffered
	}
	return err
}

// TLS returns the TLS connection, or nil for a plaintext stream.
func (s *Stream) TLS() *tls.Conn {
	if s.recordLayer == nil {
		return nil
	}
	return s.recordLayer.tls
}

// IsPlaintext reports whether the stream has no TLS, so that splice and sendfile can be used.
func (s *Stream) IsPlaintext() bool { return s.recordLayer == nil }

// ReadNow reads without blocking, inside a Serve callback. On a plaintext stream a short read means that the socket is
// drained; with TLS only syscall.EAGAIN does. See ReadConsumedAllData.
func (s *Stream) ReadNow(fd uintptr, p []byte) (int, error) {
	if s.recordLayer == nil {
		return ReadNow(fd, p)
	}
	n, err := s.readTLS(p)
	if err == errWouldBlock {
		return 0, syscall.EAGAIN
	}
	return n, err
}

// readTLS reads decrypted data and returns either data or an error, never both. If EOF arrives with the last data, it
// is dropped here, because crypto/tls returns it again on the next read.
func (s *Stream) readTLS(p []byte) (int, error) {
	n, err := s.recordLayer.tls.Read(p)
	if n > 0 {
		s.recordLayer.hasReadData = true
		return n, nil
	}
	if err == errResumableTimeout {
		return 0, ErrTimeout
	}
	return 0, err
}

// ReadConsumedAllData reports whether a ReadNow that returned n bytes into a buffer of the given size consumed all available data.
func (s *Stream) ReadConsumedAllData(n, size int) bool {
	return s.IsPlaintext() && n < size
}

// HasUnread reports whether the TLS layer has buffered unread data or EOF. It checks by reading one byte without
// touching the socket. If it returns true, that byte is lost and the stream must be closed.
func (s *Stream) HasUnread() bool {
	if s.recordLayer == nil {
		return false
	}
	s.recordLayer.socketDrained = true
	defer s.recordLayer.leaveCallback()
	var one [1]byte
	_, err := s.readTLS(one[:])
	return err != errWouldBlock
}

// Serve is like Socket.Serve, with TLS support.
func (s *Stream) Serve(ready func(fd uintptr) bool) error {
	if s.recordLayer == nil {
		return s.Socket.Serve(ready)
	}
	defer s.recordLayer.leaveCallback()
	return s.Socket.Serve(func(fd uintptr) bool {
		s.recordLayer.enterCallback()
		return ready(fd)
	})
}

// Write writes all of p. With TLS, all records go out in one write.
func (s *Stream) Write(p []byte) (int, error) {
	if s.recordLayer == nil {
		return s.Socket.Write(p)
	}
	return s.writeTLS(p, s.Socket.Write)
}

// writeTLS encrypts p and passes all records to one call of write.
func (s *Stream) writeTLS(p []byte, write func([]byte) (int, error)) (int, error) {
	s.recordLayer.cork()
	n, err := s.recordLayer.tls.Write(p)
	return n, cmp.Or(err, s.recordLayer.uncork(write))
}

// TryWrite is like Socket.TryWrite, with TLS support. With TLS it always consumes all of p and buffers the unsent
// records; see Pending.
func (s *Stream) TryWrite(p []byte) (int, error) {
	if s.recordLayer == nil {
		return s.Socket.TryWrite(p)
	}
	return s.writeTLS(p, s.Socket.TryWrite)
}

// Pending reports whether TryWrite left unsent TLS records. The next Write, even an empty one, sends them first.
func (s *Stream) Pending() bool { return s.recordLayer != nil && s.recordLayer.hasUnsentRecords() }

// Read blocks until data is available and reads it.
func (s *Stream) Read(p []byte) (int, error) {
	if s.recordLayer == nil {
		return s.Socket.Read(p)
	}
	return s.readTLS(p)
}

// ReadPooled is like Socket.ReadPooled. With TLS, which has its own buffers, it acquires the buffer immediately.
func (s *Stream) ReadPooled(buffers BufferProvider) (int, error) {
	if s.recordLayer == nil {
		return s.Socket.ReadPooled(buffers)
	}
	return s.readTLS(buffers.AcquireBuffer())
}

// RoundTrip writes out and reads the first bytes of the response into a buffer from buffers; see Socket.RoundTrip.
func (s *Stream) RoundTrip(out []byte, buffers BufferProvider) (int, error) {
	if s.recordLayer == nil {
		return s.Socket.RoundTrip(out, buffers)
	}
	if _, err := s.writeTLS(out, s.writeExtendingReadDeadline); err != nil {
		return 0, err
	}
	return s.readTLS(buffers.AcquireBuffer())
}

// CloseNotify sends the TLS close_notify alert (RFC 8446, 6.1) without blocking. No other write may be in progress.
func (s *Stream) CloseNotify() {
	if s.TLS() == nil {
		return
	}
	s.recordLayer.cork()
	_ = s.recordLayer.tls.CloseWrite()          // the error is ignored: it means that the handshake did not complete
	_ = s.recordLayer.uncork(s.Socket.TryWrite) // fails only if the peer has disconnected
}

// CloseWrite shuts down the write side, so the peer sees EOF.
func (s *Stream) CloseWrite() error {
	if s.recordLayer != nil {
		return s.recordLayer.tls.CloseWrite()
	}
	if half, ok := s.conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

var readBufferPool = sync.Pool{New: func() any { return new([16 << 10]byte) }}

// ReadLoop calls handle for every chunk received, until the peer closes its side (io.EOF), handle fails, or the read
// times out. On a timeout it calls deadline again, and returns ErrTimeout unless the deadline has moved later. It holds
// no buffer while blocked.
func (s *Stream) ReadLoop(handle func(p []byte) error, deadline func() (until int64)) error {
	// Do not stop at a short read: a FIN that arrived with the last data triggers no event of its own.
	if s.recordLayer != nil {
		s.recordLayer.readUntilEAGAIN = true
	}
	var readErr error
	ready := func(fd uintptr) bool {
		buf := readBufferPool.Get().(*[16 << 10]byte)
		defer readBufferPool.Put(buf)
		for {
			s.pacer().Checkpoint()
			n, err := s.ReadNow(fd, buf[:])
			if err == syscall.EAGAIN {
				return false
			}
			if err != nil {
				readErr = err
				return true
			}
			readErr = handle(buf[:n])
			if readErr != nil {
				return true
			}
		}
	}
	for {
		s.readDeadline = deadline()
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
