package wire

import (
	"cmp"
	"errors"
	"os"
	"syscall"
)

// Serve calls ready immediately and then whenever the socket may be readable, until ready returns true or a deadline
// expires. Before returning false, ready must call ReadNow until it gets a short read or EAGAIN. A FIN that arrived
// with the data triggers no further call, so a caller that stops at a short read must use OnSlowRead. No other method
// may read from s while Serve runs; writes are allowed.
//
// All other Socket reads are built on Serve.
func (s *Socket) Serve(ready func(fd uintptr) bool) error {
	if s.tryReadBeforePolling { // skip the Go poller if a new or resumed connection already has data
		s.tryReadBeforePolling = false
		if s.conn.(lazilyPolledConn).TryWithoutNetpoller(ready) {
			return nil
		}
	}
	if err := s.RearmReadTimer(); err != nil {
		return err
	}
	for {
		err := s.rawConn.Read(ready)
		if err == nil {
			return nil
		}
		s.pacer().Checkpoint() // thousands of timers may fire at once
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return s.mapClosedError(err)
		}
		if err := s.handleTimer(); err != nil {
			return err
		}
	}
}

// SkipPollerOnce makes the next Serve try its callback before it registers the socket with the Go poller, as on a new
// connection. A socket that waits only in an IdleWatcher is thus never registered, and not reported by both. That saves
// 5 % in the burst-2k benchmark.
func (s *Socket) SkipPollerOnce() {
	_, lazy := s.conn.(lazilyPolledConn)
	expired := s.readDeadline != 0 && Now() >= s.readDeadline // only the poller reports a timeout
	s.tryReadBeforePolling = lazy && !expired
}

// A BufferProvider supplies read buffers on demand, so that a blocked read holds none. The most recently released
// buffer is reused first because it is still in the CPU cache.
type BufferProvider interface {
	// AcquireBuffer returns a buffer. It is called when data may be available.
	AcquireBuffer() []byte
	// ReleaseBuffer takes the buffer back after a read found no data.
	ReleaseBuffer()
}

// Read blocks until data is available and reads it. It returns io.EOF once the peer has closed its side.
func (s *Socket) Read(in []byte) (int, error) { return s.read(nil, in, nil) }

// ReadPooled is like Read, but acquires the buffer only when data is available.
func (s *Socket) ReadPooled(buffers BufferProvider) (int, error) { return s.read(nil, nil, buffers) }

// RoundTrip is Write followed by ReadPooled. It writes inside the callback that waits for the response, which saves a
// read that would fail with EAGAIN.
func (s *Socket) RoundTrip(out []byte, buffers BufferProvider) (int, error) {
	return s.read(out, nil, buffers)
}

// readOp is the state that read shares with its callback. A closure would allocate on every call.
type readOp struct {
	s                 *Socket
	readyCallback     func(fd uintptr) bool // r.tryRead, stored once to avoid allocating a method value
	writeBuf, readBuf []byte
	buffers           BufferProvider
	bytesRead         int
	err               error
}

// read writes out, if not empty, and then reads into a buffer from buffers, or into in if buffers is nil.
func (s *Socket) read(out, in []byte, buffers BufferProvider) (int, error) {
	if s.readOp == nil {
		s.readOp = &readOp{s: s}
		s.readOp.readyCallback = s.readOp.tryRead
	}
	r := s.readOp
	r.writeBuf = out
	r.readBuf = in
	r.buffers = buffers
	r.bytesRead = 0
	r.err = nil
	err := s.Serve(r.readyCallback)
	r.writeBuf = nil
	r.readBuf = nil
	r.buffers = nil
	if err != nil {
		return 0, err
	}
	return r.bytesRead, r.err
}

// tryRead is the Serve callback of read. It returns false to keep waiting.
func (r *readOp) tryRead(fd uintptr) bool {
	if len(r.writeBuf) > 0 { // RoundTrip: send the request before the first read
		_, r.err = r.s.writeExtendingReadDeadline(r.writeBuf)
		r.writeBuf = nil
		return r.err != nil
	}
	r.s.pacer().Checkpoint()
	if r.buffers != nil {
		r.readBuf = r.buffers.AcquireBuffer()
	}
	r.bytesRead, r.err = ReadNow(fd, r.readBuf)
	if r.err != syscall.EAGAIN {
		return true
	}
	if r.buffers != nil {
		r.buffers.ReleaseBuffer()
	}
	r.s.notifyReadWillBlock()
	return false
}

// PeekByte waits for the next byte and returns it without consuming it.
func (s *Socket) PeekByte() (first byte, err error) {
	var peekErr error
	err = s.Serve(func(fd uintptr) bool {
		s.pacer().Checkpoint()
		first, peekErr = peekNonblocking(fd)
		return peekErr != syscall.EAGAIN
	})
	if err != nil {
		return 0, err
	}
	return first, peekErr
}

var errUnexpectedData = errors.New("unexpected data on an idle connection")

// CheckIdle returns nil if an idle connection is still open and has no unread data, and otherwise the reason it cannot
// be reused. It makes one system call.
func (s *Socket) CheckIdle() error {
	_, err := s.withFD(func(fd uintptr) (int, error) {
		_, err := peekNonblocking(fd)
		return 0, err
	})
	if errno, _ := err.(syscall.Errno); errno == syscall.EAGAIN {
		return nil
	}
	return cmp.Or(err, errUnexpectedData)
}
