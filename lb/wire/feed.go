package wire

import (
	"crypto/tls"
	"math"
	"net"
	"sync"
	"syscall"
	"time"
)

// errAgain is what crypto/tls is told when no more record bytes are there: a
// temporary error, after which it can be called again.
var errAgain net.Error = againError{}

type againError struct{}

func (againError) Error() string   { return "no bytes yet" }
func (againError) Timeout() bool   { return true }
func (againError) Temporary() bool { return true }

// feedSize holds one whole record, so that a small message is one read.
const feedSize = 17 << 10

var feedBuffers = sync.Pool{New: func() any { return new([feedSize]byte) }}

// feed is the net.Conn that crypto/tls reads records from and writes them to.
// Its reads wait like any connection's, but not inside a Serve callback. While
// it is corked it gathers records, to be written at once.
type feed struct {
	net.Conn // of the socket, for its addresses
	s        *Socket
	tls      *tls.Conn

	inside  bool            // a Serve callback runs
	drained bool            // the socket is not asked: the last read of this callback emptied it
	first   []byte          // the first bytes read, up to its capacity
	buf     *[feedSize]byte // nil while nothing is held
	r, w    int

	mu      sync.Mutex // a reader may have to answer a key update while another goroutine writes
	gathers int        // records up to this length wait in out; 0 while it is not corked
	out     []byte     // records that wait
}

func newFeed(s *Socket) *feed { return &feed{Conn: s.conn, s: s} }

// enter begins the work of one Serve callback.
func (f *feed) enter() { f.inside, f.drained = true, false }

// leave ends it.
func (f *feed) leave() { f.inside, f.drained = false, false }

// Read implements net.Conn.
func (f *feed) Read(p []byte) (int, error) {
	if f.r == f.w {
		if err := f.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, f.buf[f.r:f.w])
	if more := min(n, cap(f.first)-len(f.first)); more > 0 {
		f.first = append(f.first, p[:more]...)
	}
	f.r += n
	if f.r == f.w {
		f.release()
	}
	return n, nil
}

func (f *feed) fill() (err error) {
	if f.drained {
		return errAgain
	}
	if f.buf == nil {
		f.buf = feedBuffers.Get().(*[feedSize]byte)
	}
	f.r, f.w = 0, 0
	var n int
	if f.inside {
		n, err = ReadNow(uintptr(f.s.fd), f.buf[:])
		f.drained = n < feedSize
	} else {
		n, err = f.s.Read(f.buf[:])
	}
	f.w = n
	if err != nil {
		f.release()
		if err == syscall.EAGAIN {
			return errAgain
		}
	}
	return err
}

func (f *feed) release() {
	if f.buf != nil {
		feedBuffers.Put(f.buf)
		f.buf = nil
	}
	f.r, f.w = 0, 0
}

// allRecords is longer than any.
const allRecords = math.MaxInt

// cork gathers the records of up to n bytes, until uncork or offer.
func (f *feed) cork(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gathers = n
}

// Write implements net.Conn; p is one record, which overtakes none that waits.
func (f *feed) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(p) > f.gathers && len(f.out) == 0 {
		return f.s.Write(p)
	}
	f.out = append(f.out, p...)
	return len(p), nil
}

// uncork writes what was gathered.
func (f *feed) uncork() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gathers = 0
	if len(f.out) == 0 {
		return nil
	}
	_, err := f.s.Write(f.out)
	if cap(f.out) > 4*feedSize {
		f.out = nil
	}
	f.out = f.out[:0]
	return err
}

// offer is uncork without waiting: what the socket does not take stays.
func (f *feed) offer() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gathers = 0
	n, err := f.s.Offer(f.out)
	f.out = f.out[:copy(f.out, f.out[n:])]
	return err
}

func (f *feed) pending() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.out) > 0
}

// drop frees the memory of an idle connection. Records that still wait to be
// written stay; the reader, who calls it, is not held up by a write.
func (f *feed) drop() {
	if f.mu.TryLock() { // else a write is underway, which needs the memory
		if len(f.out) == 0 {
			f.out = nil
		}
		f.mu.Unlock()
	}
	if f.r == f.w {
		f.release()
	}
}

// Close implements net.Conn.
func (f *feed) Close() error { return f.s.Close() }

// SetDeadline implements net.Conn; the Socket's own limits hold instead.
func (f *feed) SetDeadline(time.Time) error { return nil }

// SetReadDeadline implements net.Conn, see SetDeadline.
func (f *feed) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline implements net.Conn, see SetDeadline.
func (f *feed) SetWriteDeadline(time.Time) error { return nil }
