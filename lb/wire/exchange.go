package wire

import (
	"cmp"
	"syscall"
)

// reading is one Exchange, Read or Idle.
type reading struct {
	s        *Socket
	step     func(fd uintptr) bool // r.advance, bound once
	look     func(fd uintptr)      // r.lookOnce, bound once
	out, in  []byte
	sent     batchedWrite // the write of out, which may leave with those of others
	lender   Lender       // where in comes from, if not from the caller
	wrote, n int
	phase    phase
	err      error
}

type phase uint8

const (
	phaseWrite phase = iota // write, then wait
	phaseSent               // look how the write went; then as phaseRead
	phaseRead               // try to read, then wait
)

// Lender has the buffers of reads, so that none lies about while the peer
// works: the next one to be lent is the one given back last, which is still in
// the processor's cache.
type Lender interface {
	// Lend returns a buffer when something may be there to be read.
	Lend() []byte
	// Reclaim takes it back: nothing was.
	Reclaim()
}

// Exchange writes out and then waits for the first bytes of the answer, which
// it reads into what the lender has then. A write that the socket does not take
// at once goes on under the write limit.
func (s *Socket) Exchange(out []byte, from Lender) (int, error) {
	r := s.reader()
	r.out, r.in, r.lender, r.wrote, r.n, r.err, r.phase = out, nil, from, 0, 0, nil, phaseWrite
	err := s.wait(r.step)
	if r.phase == phaseSent {
		_, _ = r.sent.result() // until then out is not the caller's again
	}
	r.out, r.in, r.lender = nil, nil, nil
	if err != nil {
		return 0, err
	}
	if r.err == syscall.EAGAIN { // the write stopped half-way
		if _, err := s.Write(out[r.wrote:]); err != nil {
			return 0, err
		}
		return s.ReadLent(from)
	}
	return r.n, r.err
}

// ReadLent is Read into what the lender has when the bytes are there.
func (s *Socket) ReadLent(from Lender) (int, error) {
	r := s.reader()
	r.lender = from
	n, err := s.Read(nil)
	r.lender = nil
	return n, err
}

// Read waits for bytes and reads them; io.EOF is the end of the peer's side.
func (s *Socket) Read(in []byte) (int, error) {
	r := s.reader()
	r.in, r.n, r.err, r.phase = in, 0, nil, phaseRead
	err := s.wait(r.step)
	r.in = nil
	if err != nil {
		return 0, err
	}
	return r.n, r.err
}

func (s *Socket) reader() *reading {
	r := s.reading.Load()
	if r == nil {
		r = &reading{s: s}
		r.step, r.look, r.sent.waiter = r.advance, r.lookOnce, s
		s.reading.Store(r)
	}
	return r
}

// advance is the callback of Exchange and Read.
func (r *reading) advance(fd uintptr) bool {
	switch r.phase {
	case phaseWrite:
		r.phase = phaseSent
		r.sent.start(fd, r.out)
		return false // until the answer comes, or finish finds the write short and calls stir
	case phaseSent:
		r.phase = phaseRead
		if r.wrote, r.err = r.sent.result(); r.wrote < len(r.out) {
			r.err = cmp.Or[error](r.err, syscall.EAGAIN)
			return true
		}
	}
	if r.lender != nil {
		r.in = r.lender.Lend()
	}
	r.n, r.err = ReadNow(fd, r.in)
	if r.err != syscall.EAGAIN {
		return true
	}
	if r.lender != nil {
		r.lender.Reclaim()
	}
	r.s.begun()
	return false
}
