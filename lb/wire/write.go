package wire

import (
	"errors"
	"os"
	"syscall"
	"time"
)

// SetWriteTimeout sets how long a write may block without making progress. A d of 0 means no timeout.
func (s *Socket) SetWriteTimeout(d time.Duration) { s.writeTimeout = d }

// Write writes all of p, blocking if the send buffer is full.
func (s *Socket) Write(p []byte) (int, error) {
	n, err := s.TryWrite(p)
	if err != nil {
		return n, err
	}
	return s.writeBlocking(p, n)
}

// writeExtendingReadDeadline is like Write, but extends the read deadline by the time spent blocked, so that sending a request does
// not use up the timeout for its response.
func (s *Socket) writeExtendingReadDeadline(p []byte) (int, error) {
	n, err := s.TryWrite(p)
	if err != nil || n == len(p) {
		return n, err
	}
	began := Now()
	n, err = s.writeBlocking(p, n)
	if s.readDeadline != 0 {
		s.readDeadline += Now() - began
	}
	return n, err
}

// TryWrite writes as much of p as it can without blocking and returns the number of bytes written.
func (s *Socket) TryWrite(p []byte) (int, error) {
	return s.tryWriteFunc(func(fd uintptr) (int, error) { return writeNonblocking(fd, p, 0) })
}

// tryWriteFunc runs a non-blocking write and does not treat EAGAIN as an error.
func (s *Socket) tryWriteFunc(write func(fd uintptr) (int, error)) (int, error) {
	n, err := s.withFD(write)
	if err == syscall.EAGAIN {
		err = nil
	}
	return n, err
}

// writeBlocking writes p[n:] through the net.Conn. It returns the total written, including the first n bytes.
func (s *Socket) writeBlocking(p []byte, n int) (int, error) {
	const chunk = 256 << 10
	for n < len(p) {
		if err := s.armWriteDeadline(); err != nil {
			return n, err
		}
		s.beginWriteWait()
		m, err := s.conn.Write(p[n:min(len(p), n+chunk)])
		s.endWriteWait(m)
		s.pacer().Checkpoint()
		n += m
		err = mapTimeoutError(err)
		if slow := err == ErrTimeout && m > 0; err != nil && !slow {
			return n, err
		}
	}
	return n, nil
}

// armWriteDeadline sets the deadline for the next blocking write.
func (s *Socket) armWriteDeadline() error {
	var deadline time.Time
	if s.writeTimeout > 0 {
		deadline = time.Now().Add(s.writeTimeout)
	}
	return s.conn.SetWriteDeadline(deadline)
}

// mapTimeoutError converts os.ErrDeadlineExceeded to ErrTimeout.
func mapTimeoutError(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return ErrTimeout
	}
	return err
}

// UnackedBytes returns the number of written bytes that the peer has not acknowledged. A FIN acknowledges everything
// received so far, so once the peer's FIN has arrived, these are the bytes that the peer did not receive before it
// closed.
func (s *Socket) UnackedBytes() int {
	n, _ := s.withFD(unackedBytes) // fails only on a closed connection
	return n
}

// AwaitDelivery waits until the peer has acknowledged all written data, or has made no progress for timeout.
func (s *Socket) AwaitDelivery(timeout time.Duration) {
	const pollInterval = 20 * time.Millisecond
	lastProgress := time.Now()
	for unacked := s.UnackedBytes(); unacked > 0 && time.Since(lastProgress) < timeout; {
		time.Sleep(pollInterval)
		if left := s.UnackedBytes(); left < unacked {
			unacked = left
			lastProgress = time.Now()
		}
	}
}
