package wire

import (
	"errors"
	"os"
	"syscall"
	"time"
)

// WriteWithin sets how long a write may wait for the peer to take bytes, between two bytes taken; 0 is no limit.
func (s *Socket) WriteWithin(d time.Duration) { s.patience = d }

// Write writes all of p, and waits for the peer where the socket does not take it at once.
func (s *Socket) Write(p []byte) (int, error) {
	n, err := s.Offer(p)
	if err != nil {
		return n, err
	}
	return s.writeSlowly(p, n)
}

// writeRequest is Write, and the time that it waits for room is not counted against the limit of the read that follows.
func (s *Socket) writeRequest(p []byte) (int, error) {
	n, err := s.Offer(p)
	if err != nil || n == len(p) {
		return n, err
	}
	began := Now()
	n, err = s.writeSlowly(p, n)
	if s.limit != 0 {
		s.limit += Now() - began
	}
	return n, err
}

// Offer writes what the socket takes of p without waiting, and returns how much that was.
func (s *Socket) Offer(p []byte) (int, error) {
	return s.offer(func(fd uintptr) (int, error) { return writeNow(fd, p, 0) })
}

// offer makes a write that does not wait, for which a full socket is no error.
func (s *Socket) offer(write func(fd uintptr) (int, error)) (int, error) {
	n, err := s.withFD(write)
	if err == syscall.EAGAIN {
		err = nil
	}
	return n, err
}

// writeSlowly writes p behind its first n bytes by the net.Conn, which waits for room. It returns how much of p has gone in all.
func (s *Socket) writeSlowly(p []byte, n int) (int, error) {
	const piece = 256 << 10
	for n < len(p) {
		if err := s.armWrite(); err != nil {
			return n, err
		}
		m, err := s.conn.Write(p[n:min(len(p), n+piece)])
		n += m
		err = timedOut(err)
		if slow := err == ErrTimeout && m > 0; err != nil && !slow {
			return n, err
		}
	}
	return n, nil
}

// armWrite gives the next write that waits its time.
func (s *Socket) armWrite() error {
	var by time.Time
	if s.patience > 0 {
		by = time.Now().Add(s.patience)
	}
	return s.conn.SetWriteDeadline(by)
}

// timedOut turns an expired deadline of the net package into ErrTimeout.
func timedOut(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return ErrTimeout
	}
	return err
}

// Unconfirmed is how many of the bytes written the peer's kernel has not confirmed. A peer that ends its side confirms all that it
// has got, so that these came too late for it.
func (s *Socket) Unconfirmed() int {
	n, _ := s.withFD(unconfirmed) // fails only on a closed connection
	return n
}
