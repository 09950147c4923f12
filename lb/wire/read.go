package wire

import (
	"errors"
	"os"
	"syscall"
)

// Serve calls ready whenever bytes may be there, first at once, until it returns true or a deadline ends the wait. In between the
// goroutine waits at no cost. ready must read (ReadNow) until a read comes back short or with EAGAIN before it returns false.
// A FIN that came together with the bytes causes no further call: a caller that stops at a short read must set a pause (OnPause).
// While Serve runs no other method may read from s; writing is as ever.
//
// All other reads of a Socket are made of it.
func (s *Socket) Serve(ready func(fd uintptr) bool) error {
	if s.untried { // a new connection whose bytes are there is spared Go's poller
		s.untried = false
		if s.conn.(unpolled).Try(ready) {
			return nil
		}
	}
	if err := s.Rearm(); err != nil {
		return err
	}
	for {
		err := s.raw.Read(ready)
		if err == nil {
			return nil
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return s.failed(err)
		}
		if err := s.timerFired(); err != nil {
			return err
		}
	}
}

// Lender has the buffers of reads, so that none lies about while the peer works: the next one to be lent is the one given back
// last, which is still in the processor's cache.
type Lender interface {
	// Lend returns a buffer when something may be there to be read.
	Lend() []byte
	// Reclaim takes it back: nothing was.
	Reclaim()
}

// Read waits for bytes and reads them; io.EOF is the end of the peer's side.
func (s *Socket) Read(in []byte) (int, error) { return s.read(nil, in, nil) }

// ReadLent is Read into what the lender has when the bytes are there.
func (s *Socket) ReadLent(from Lender) (int, error) { return s.read(nil, nil, from) }

// RoundTrip is Write and then ReadLent, without the read between them that would find nothing: the write is made inside the callback
// that then waits for the answer.
func (s *Socket) RoundTrip(out []byte, from Lender) (int, error) { return s.read(out, nil, from) }

// reading is what read shares with its callback, which as a closure would be allocated each time.
type reading struct {
	s       *Socket
	ready   func(fd uintptr) bool // r.try, bound once
	out, in []byte
	lender  Lender
	n       int
	err     error
}

// read writes out, if there is any, and reads into what the lender has, or else into in.
func (s *Socket) read(out, in []byte, from Lender) (int, error) {
	if s.reading == nil {
		s.reading = &reading{s: s}
		s.reading.ready = s.reading.try
	}
	r := s.reading
	r.out, r.in, r.lender, r.n, r.err = out, in, from, 0, nil
	err := s.Serve(r.ready)
	r.out, r.in, r.lender = nil, nil, nil
	if err != nil {
		return 0, err
	}
	return r.n, r.err
}

// try is the callback of read; false waits for bytes.
func (r *reading) try(fd uintptr) bool {
	if len(r.out) > 0 { // the first call of a RoundTrip
		_, r.err = r.s.writeRequest(r.out)
		r.out = nil
		return r.err != nil
	}
	if r.lender != nil {
		r.in = r.lender.Lend()
	}
	if r.n, r.err = ReadNow(fd, r.in); r.err != syscall.EAGAIN {
		return true
	}
	if r.lender != nil {
		r.lender.Reclaim()
	}
	r.s.beginWait()
	return false
}

// PeekByte waits for the first byte and leaves it where it is.
func (s *Socket) PeekByte() (first byte, err error) {
	var peeked error
	err = s.Serve(func(fd uintptr) bool {
		first, peeked = peekNow(fd)
		return peeked != syscall.EAGAIN
	})
	if err != nil {
		return 0, err
	}
	return first, peeked
}

var errUnexpected = errors.New("unexpected bytes")

// CheckIdle tells whether an unused connection is silent and open: nil if it is, else why it must not be used. It costs one system call.
func (s *Socket) CheckIdle() error {
	_, err := s.withFD(func(fd uintptr) (int, error) {
		_, err := peekNow(fd)
		return 0, err
	})
	switch err {
	case syscall.EAGAIN:
		return nil
	case nil:
		return errUnexpected
	}
	return err
}
