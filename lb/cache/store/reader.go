package store

import (
	"errors"
	"io"
)

// ErrInterrupted is returned by Next after Interrupt.
var ErrInterrupted = errors.New("interrupted")

// FillReader reads the body of a Fill as it arrives. One goroutine reads; another may call Interrupt.
type FillReader struct {
	fill        *Fill
	body        *body // the fill's file, once it exists; held until Close
	offset      int64
	signal      chan struct{} // capacity 1
	waiting     bool          // waiting and interrupted are guarded by fill.mu
	interrupted bool
}

// Reader returns a reader that starts at offset; the caller must close it. It returns nil if the fill has ended, in
// which case Get finds the entry if it was stored.
func (f *Fill) Reader(offset int64) *FillReader {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != fillActive {
		return nil
	}
	r := &FillReader{fill: f, offset: offset, signal: make(chan struct{}, 1)}
	f.readers = append(f.readers, r)
	return r
}

// advance records n more body bytes and wakes the readers. f.mu must be held.
func (f *Fill) advance(n int) {
	f.size += int64(n)
	f.wakeReaders()
}

func (f *Fill) wakeReaders() {
	for _, r := range f.readers {
		r.wake()
	}
}

// wake unblocks the reader if it is waiting. fill.mu must be held.
func (r *FillReader) wake() {
	if r.waiting {
		r.waiting = false
		r.signal <- struct{}{}
	}
}

// finish sets the final state and notifies the readers, unless the fill has already ended. Readers retain the file so
// that they can read the rest.
func (f *Fill) finish(state fillState) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state != fillActive {
		return
	}
	f.state = state
	for _, r := range f.readers {
		r.retainFile(f)
	}
	f.wakeReaders()
}

// retainFile takes a reference to the fill's file. fill.mu must be held.
func (r *FillReader) retainFile(f *Fill) {
	if r.body == nil && f.readableFile != nil {
		f.readableFile.refs.Add(1)
		r.body = f.readableFile
	}
}

// Next returns the next chunk of the body, blocking until one arrives. The chunk may alias buf and is valid until the
// next call. At the end it returns io.EOF, or ErrAborted if the body is incomplete.
func (r *FillReader) Next(buf []byte) ([]byte, error) {
	f := r.fill
	f.mu.Lock()
	for {
		switch {
		case r.interrupted:
			f.mu.Unlock()
			return nil, ErrInterrupted
		case f.size > r.offset:
			return r.readAvailable(buf)
		case f.state == fillComplete:
			f.mu.Unlock()
			return nil, io.EOF
		case f.state == fillAborted:
			f.mu.Unlock()
			return nil, ErrAborted
		}
		r.waiting = true
		f.mu.Unlock()
		<-r.signal
		f.mu.Lock()
	}
}

// readAvailable returns data that has already arrived. It is called with fill.mu held and unlocks it.
func (r *FillReader) readAvailable(buf []byte) ([]byte, error) {
	f := r.fill
	r.retainFile(f)
	n := f.size - r.offset
	if in := r.offset - f.memOffset; in >= 0 && in+n == int64(len(f.mem)) {
		p := f.mem[in:len(f.mem):len(f.mem)]
		r.offset = f.size
		f.mu.Unlock()
		return p, nil
	}
	if f.memFallback {
		n = f.memOffset - r.offset
	}
	f.mu.Unlock()
	got, err := r.body.file.ReadAt(buf[:min(n, int64(len(buf)))], r.body.offset+r.offset)
	r.offset += int64(got)
	if got > 0 {
		return buf[:got], nil
	}
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return nil, err
}

// Interrupt makes the current and all later calls to Next return ErrInterrupted.
func (r *FillReader) Interrupt() {
	r.fill.mu.Lock()
	defer r.fill.mu.Unlock()
	r.interrupted = true
	r.wake()
}

// Close detaches the reader from the fill and releases the file.
func (r *FillReader) Close() {
	f := r.fill
	f.mu.Lock()
	for i, other := range f.readers {
		if other == r {
			f.readers = append(f.readers[:i], f.readers[i+1:]...)
			break
		}
	}
	f.mu.Unlock()
	if r.body != nil {
		r.body.release()
		r.body = nil
	}
}
