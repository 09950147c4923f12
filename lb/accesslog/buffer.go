package accesslog

import (
	"bytes"
	"compress/gzip"
	"math"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
)

// bufferOptions are the parameters of a buffered log.
type bufferOptions struct {
	size  int64         // in bytes; 0 means unbuffered
	flush time.Duration // maximum time that a line stays buffered; 0 means no limit
	gzip  int           // compression level; 0 means off
}

// bufferedSink buffers lines until the buffer is full or the oldest line has waited for the flush interval.
type bufferedSink struct {
	file   *errorlog.File
	opts   bufferOptions
	report *errorReporter

	mu    sync.Mutex
	size  int64 // buffer size; 0 after writeThrough
	buf   []byte
	timer *time.Timer // runs while the buffer is not empty; nil without flush=

	// writeMu is held during a write. It is acquired under mu, which is released before the write, so lines stay in
	// order while other goroutines fill the spare buffer.
	writeMu    sync.Mutex
	spare      []byte
	compressor *gzip.Writer // nil without gzip
	compressed bytes.Buffer
}

func newBufferedSink(f *errorlog.File, o bufferOptions, report *errorReporter) (*bufferedSink, error) {
	b := &bufferedSink{
		file: f, opts: o, report: report, size: o.size,
		buf: make([]byte, 0, o.size), spare: make([]byte, 0, o.size),
	}
	if o.gzip > 0 {
		var err error
		if b.compressor, err = gzip.NewWriterLevel(&b.compressed, o.gzip); err != nil {
			return nil, err
		}
	}
	if o.flush > 0 {
		b.timer = time.AfterFunc(math.MaxInt64, b.Flush) // must not fire before b.timer is set
		b.timer.Stop()
	}
	f.Attach(b)
	return b, nil
}

func (b *bufferedSink) write(line []byte) {
	b.mu.Lock()
	for len(b.buf) > 0 && int64(len(b.buf)+len(line)) > b.size {
		b.swapAndWrite()
		b.mu.Lock()
	}
	if b.timer != nil && len(b.buf) == 0 {
		b.timer.Reset(b.opts.flush)
	}
	b.buf = append(b.buf, line...)
	if int64(len(b.buf)) > b.size { // a line larger than the buffer is written immediately
		b.swapAndWrite()
		return
	}
	b.mu.Unlock()
}

// Flush writes the buffered lines.
func (b *bufferedSink) Flush() {
	b.mu.Lock()
	b.swapAndWrite()
}

// writeThrough flushes the buffer and disables buffering.
func (b *bufferedSink) writeThrough() {
	b.mu.Lock()
	b.size = 0
	b.swapAndWrite()
}

// swapAndWrite writes the buffer to the file. The caller must hold mu, which swapAndWrite releases.
func (b *bufferedSink) swapAndWrite() {
	if b.timer != nil {
		b.timer.Stop()
	}
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	full := b.buf
	b.buf = b.spare[:0]
	b.mu.Unlock()
	if int64(cap(full)) > 2*b.opts.size {
		b.spare = make([]byte, 0, b.opts.size)
	} else {
		b.spare = full
	}
	if len(full) == 0 {
		return
	}
	if err := b.writeOut(full); err != nil {
		b.report.logError(err)
	}
}

// writeOut writes full to the file, as one gzip member if compression is on. Concatenated members form a valid gzip
// file (RFC 1952, 2.2).
func (b *bufferedSink) writeOut(full []byte) error {
	if b.compressor != nil {
		b.compressed.Reset()
		b.compressor.Reset(&b.compressed)
		if _, err := b.compressor.Write(full); err != nil {
			return err
		}
		if err := b.compressor.Close(); err != nil {
			return err
		}
		full = b.compressed.Bytes()
	}
	_, err := b.file.Write(full)
	return err
}

func (b *bufferedSink) close() error {
	b.file.Detach(b)
	b.Flush()
	return b.file.Close()
}
