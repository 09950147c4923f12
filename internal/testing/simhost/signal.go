package simhost

import (
	"os"
	"sync"
	"time"
)

// signal lets goroutines wait for a change, until a deadline. The zero value has no deadline.
type signal struct {
	mu       sync.Mutex
	changed  chan struct{} // nil while nobody waits
	deadline time.Time
}

// next returns a channel that the next change closes, and the deadline.
func (s *signal) next() (<-chan struct{}, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed, s.deadline
}

func (s *signal) notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

func (s *signal) setDeadline(t time.Time) {
	s.mu.Lock()
	s.deadline = t
	s.mu.Unlock()
	s.notify()
}

// await calls try now and after each change, until it returns true or the deadline passes.
func (s *signal) await(try func() (done bool)) error {
	for {
		changed, deadline := s.next()
		if !deadline.IsZero() && !time.Now().Before(deadline) {
			return os.ErrDeadlineExceeded
		}
		if try() {
			return nil
		}
		var expired <-chan time.Time
		if !deadline.IsZero() {
			expired = time.After(time.Until(deadline))
		}
		select {
		case <-changed:
		case <-expired:
		}
	}
}

// deadlines implements the deadline methods of net.Conn.
type deadlines struct {
	readable, writable signal
}

// SetDeadline implements net.Conn.
func (d *deadlines) SetDeadline(t time.Time) error {
	d.readable.setDeadline(t)
	d.writable.setDeadline(t)
	return nil
}

// SetReadDeadline implements net.Conn.
func (d *deadlines) SetReadDeadline(t time.Time) error {
	d.readable.setDeadline(t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (d *deadlines) SetWriteDeadline(t time.Time) error {
	d.writable.setDeadline(t)
	return nil
}
