package proxy

import (
	"errors"
	"os"
	"sync"

	"github.com/weir-lb/weir/lb/request"
)

// minSpoolRead is the minimum buffer size for reading from the temporary file.
const minSpoolRead = 16 << 10

// spool buffers response data for a slow client, so that the upstream is released as soon as its response has been
// read. It starts when the client falls behind and lasts until the response ends; its own goroutine writes to the
// client. Data goes to memory first, then to a temporary file. When both are full, backpressure reaches the upstream.
type spool struct {
	out         request.ResponseWriter
	onFileError func(call string, err error) // logs a temporary file error
	onFileOpen  func()                       // called when the temporary file is created
	dir         string
	maxMemory   int   // in bytes
	maxDisk     int64 // in bytes; 0 disables the file

	mu      sync.Mutex
	changed sync.Cond
	buf     []byte   // unsent data that precedes the file's
	file    *os.File // nil until needed
	r, w    int64    // read and write offsets in the file
	closed  bool     // no more writes will come
	err     error    // client error or errDiscarded
	done    chan struct{}
}

var errDiscarded = errors.New("reply given up")

// start starts the goroutine that writes to r's client.
func (s *spool) start(r *request.Request) {
	s.changed.L = &s.mu
	s.done = make(chan struct{})
	go func() {
		defer close(s.done)
		err := r.RunWithRecover(s.drain)
		s.mu.Lock()
		if s.err == nil {
			s.err = err
		}
		s.mu.Unlock()
		s.changed.Broadcast()
	}()
}

// write buffers p, blocking while the spool is full. An error means that the client is gone.
func (s *spool) write(p []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(p) > 0 && s.err == nil {
		n := s.store(p)
		if n == 0 {
			s.changed.Wait()
			continue
		}
		p = p[n:]
		s.changed.Broadcast()
	}
	return s.err
}

// store buffers as much of p as fits and returns the count. To preserve order, it does not use memory while the file
// has unsent data.
func (s *spool) store(p []byte) int {
	if s.r == s.w {
		s.r, s.w = 0, 0
		if n := min(len(p), s.maxMemory-len(s.buf)); n > 0 {
			s.buf = append(s.buf, p[:n]...)
			return n
		}
	}
	n := int(min(int64(len(p)), s.maxDisk-s.w))
	if n <= 0 {
		return 0
	}
	if s.file == nil {
		file, err := request.OpenTempFile(s.dir)
		if err != nil {
			s.maxDisk = 0 // continue with memory only
			s.onFileError("open()", err)
			return 0
		}
		s.file = file
		s.onFileOpen()
	}
	n, err := s.file.WriteAt(p[:n], s.w)
	s.w += int64(n)
	if err != nil {
		s.maxDisk = 0
		s.onFileError("pwrite()", err)
	}
	return n
}

// drain writes buffered data to the client until the spool is closed and empty.
func (s *spool) drain() error {
	var free []byte // the last buffer written, for reuse
	for {
		if err := s.awaitData(); err != nil {
			return err
		}
		s.mu.Lock()
		chunk, err := s.nextChunk(&free)
		s.mu.Unlock()
		if err != nil || len(chunk) == 0 {
			return err
		}
		s.changed.Broadcast()
		if err := s.out.Write(chunk); err != nil {
			return err
		}
	}
}

// awaitData blocks until there is data or the spool is closed. It flushes the client's output before blocking.
func (s *spool) awaitData() error {
	s.mu.Lock()
	idle := s.isIdle()
	s.mu.Unlock()
	if idle {
		if err := s.out.Flush(); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.isIdle() {
		s.changed.Wait()
	}
	return s.err
}

func (s *spool) isIdle() bool {
	return len(s.buf) == 0 && s.r == s.w && !s.closed && s.err == nil
}

// nextChunk returns the next data to write, or nothing at the end. It double-buffers: one buffer fills while the other
// is written. File data is read into the free one.
func (s *spool) nextChunk(free *[]byte) (chunk []byte, err error) {
	if len(s.buf) > 0 {
		chunk, s.buf = s.buf, (*free)[:0]
		*free = chunk
		return chunk, nil
	}
	if s.r == s.w {
		return nil, nil
	}
	if cap(*free) < minSpoolRead {
		*free = make([]byte, minSpoolRead)
	}
	back := (*free)[:cap(*free)]
	n, err := s.file.ReadAt(back[:min(int64(len(back)), s.w-s.r)], s.r)
	if s.r += int64(n); n > 0 {
		err = nil
	}
	return back[:n], err
}

// close ends the input and waits until everything is written. With discard, unwritten data is dropped.
func (s *spool) close(discard bool) error {
	s.mu.Lock()
	s.closed = true
	if discard && s.err == nil {
		s.err = errDiscarded
	}
	s.mu.Unlock()
	s.changed.Broadcast()
	<-s.done
	if s.file != nil {
		_ = s.file.Close() // the file is unnamed and will not be read again
	}
	return s.err
}
