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

// Stream is a Socket with or without TLS on it.
type Stream struct {
	Socket
	records *records // with the TLS connection; nil: plain
}

// NoteFirst makes StartTLS keep the first n bytes that the peer sends, for
// First.
func (s *Stream) NoteFirst(n int) {
	s.records = newRecords(&s.Socket)
	s.records.first = make([]byte, 0, n)
}

// First returns the bytes that NoteFirst asked for, fewer if fewer came, and
// lets go of them.
func (s *Stream) First() []byte {
	first := s.records.first
	s.records.first = nil
	return first
}

// StartTLS shakes hands as server or client, in the time limit allows.
func (s *Stream) StartTLS(cfg *tls.Config, server bool, limit time.Duration) error {
	s.ReadWithin(Now(), limit)
	s.WriteWithin(limit)
	if s.records == nil {
		s.records = newRecords(&s.Socket)
	}
	if server {
		s.records.tls = tls.Server(s.records, cfg)
	} else {
		s.records.tls = tls.Client(s.records, cfg)
	}
	err := s.records.tls.HandshakeContext(context.Background())
	s.reading = nil // a connection that waits in Serve needs it no more
	return err
}

// TLS returns the TLS connection, nil for a plain stream.
func (s *Stream) TLS() *tls.Conn {
	if s.records == nil {
		return nil
	}
	return s.records.tls
}

// Plain tells that the bytes on the wire are the messages' own, so that the
// kernel may move them.
func (s *Stream) Plain() bool { return s.records == nil }

// ReadNow reads without waiting, inside a Serve callback. As with the
// function of that name, a short read means that nothing is left; on TLS only
// syscall.EAGAIN does, see Drained.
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

// readTLS reads bytes or an error. crypto/tls returns both where the peer's
// end came together with its last bytes; the next read returns that end again.
func (s *Stream) readTLS(p []byte) (int, error) {
	n, err := s.records.tls.Read(p)
	if n > 0 {
		return n, nil
	}
	return 0, err
}

// Drained tells whether a ReadNow that returned n of size bytes has left
// nothing behind.
func (s *Stream) Drained(n, size int) bool {
	return s.Plain() && n < size
}

// HasUnread tells whether TLS has taken more from the socket than was read, or the
// peer's end. It finds out by a read that does not ask the socket: after true a
// byte is lost, and the stream can only be closed.
func (s *Stream) HasUnread() bool {
	if s.records == nil {
		return false
	}
	s.records.drained = true
	defer s.records.leave()
	var one [1]byte
	_, err := s.readTLS(one[:])
	return err != errAgain
}

// Serve is Socket.Serve for both kinds of stream.
func (s *Stream) Serve(ready func(fd uintptr) bool) error {
	if s.records == nil {
		return s.Socket.Serve(ready)
	}
	defer s.records.leave()
	return s.Socket.Serve(func(fd uintptr) bool {
		s.records.enter()
		return ready(fd)
	})
}

// Write writes all of p; on TLS all of its records leave at once.
func (s *Stream) Write(p []byte) (int, error) {
	if s.records == nil {
		return s.Socket.Write(p)
	}
	return s.writeTLS(p, s.Socket.Write)
}

// writeTLS makes records of p, and gives them to one call of write.
func (s *Stream) writeTLS(p []byte, write func([]byte) (int, error)) (int, error) {
	s.records.cork()
	n, err := s.records.tls.Write(p)
	return n, cmp.Or(err, s.records.uncork(write))
}

// Offer is Socket.Offer for both kinds of stream. Over TLS all of p is taken,
// and what the socket did not take of its records is kept: see Pending.
func (s *Stream) Offer(p []byte) (int, error) {
	if s.records == nil {
		return s.Socket.Offer(p)
	}
	return s.writeTLS(p, s.Socket.Offer)
}

// Pending tells whether records of an Offer still wait for room; the next
// Write, even of nothing, sends them first.
func (s *Stream) Pending() bool { return s.records != nil && s.records.pending() }

// Read waits for bytes and reads them.
func (s *Stream) Read(p []byte) (int, error) {
	if s.records == nil {
		return s.Socket.Read(p)
	}
	return s.readTLS(p)
}

// ReadLent waits for bytes and reads them into what the lender has; over TLS,
// which has buffers of its own, it is lent at once.
func (s *Stream) ReadLent(from Lender) (int, error) {
	if s.records == nil {
		return s.Socket.ReadLent(from)
	}
	return s.readTLS(from.Lend())
}

// RoundTrip writes out and waits for the first bytes of the answer, which go
// into what the lender has; see Socket.RoundTrip.
func (s *Stream) RoundTrip(out []byte, from Lender) (int, error) {
	if s.records == nil {
		return s.Socket.RoundTrip(out, from)
	}
	if _, err := s.writeTLS(out, s.writeRequest); err != nil {
		return 0, err
	}
	return s.readTLS(from.Lend())
}

// CloseNotify tells the peer the end of a TLS session (RFC 8446, 6.1), without
// waiting for it; nobody else may be writing.
func (s *Stream) CloseNotify() {
	if s.TLS() == nil {
		return
	}
	s.records.cork()
	_ = s.records.tls.CloseWrite()       // fails where the handshake did not end, and there is no session
	_ = s.records.uncork(s.Socket.Offer) // or the peer has gone
}

// CloseWrite ends the sending side, so that the peer sees the end.
func (s *Stream) CloseWrite() error {
	if s.records != nil {
		return s.records.tls.CloseWrite()
	}
	if half, ok := s.conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

var pieces = sync.Pool{New: func() any { return new([16 << 10]byte) }}

// Each hands every piece that arrives to take until the peer ends its side
// (nil), take fails, or alive, asked when the read limit has passed, returns
// no later time to wait until (ErrTimeout). While nothing arrives no buffer
// is held.
func (s *Stream) Each(take func(p []byte) error, alive func() (until int64)) error {
	// A short read is not trusted here: a FIN that came together with the last bytes causes no event of its own.
	if s.records != nil {
		s.records.untilEmpty = true
	}
	var failed error
	ready := func(fd uintptr) bool {
		buf := pieces.Get().(*[16 << 10]byte)
		defer pieces.Put(buf)
		for {
			n, err := s.ReadNow(fd, buf[:])
			if err == syscall.EAGAIN {
				return false
			}
			if err != nil {
				failed = err
				return true
			}
			if failed = take(buf[:n]); failed != nil {
				return true
			}
		}
	}
	for {
		s.limit = alive()
		err := s.Serve(ready)
		if errors.Is(err, ErrTimeout) && alive() > Now() {
			continue
		}
		if err != nil {
			return err
		}
		return failed
	}
}
