package accesslog

import (
	"bytes"
	"compress/gzip"
	"math"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

// bufferOptions are the parameters of a buffered log.
type bufferOptions struct {
	size          int64         // in bytes; 0 means unbuffered
	flushInterval time.Duration // maximum time that a line stays buffered; 0 means no limit
	gzipLevel     int           // compression level; 0 means off
}

// maxBufferSize caps the buffer= parameter. Larger writes would be no faster.
const maxBufferSize = 32 << 20

// bufferedSink buffers lines until the buffer is full or the oldest line has waited for the flush interval. The buffers
// grow with the lines that they hold.
type bufferedSink struct {
	file        *errorlog.File
	opts        bufferOptions
	errReporter *errorReporter

	mu             sync.Mutex
	flushThreshold int64 // buffer size in bytes; 0 after disableBuffering
	buf            []byte
	flushTimer     *time.Timer // runs while the buffer is not empty; nil without flush=

	// writeMu is held during a write. It is acquired under mu, which is released before the write, so lines stay in
	// order while other goroutines fill the spare buffer.
	writeMu    sync.Mutex
	spareBuf   []byte
	compressor *gzip.Writer // nil without gzip
	gzipBuf    bytes.Buffer
}

func newBufferedSink(f *errorlog.File, o bufferOptions, report *errorReporter) (*bufferedSink, error) {
	o.size = min(o.size, maxBufferSize)
	b := &bufferedSink{file: f, opts: o, errReporter: report, flushThreshold: o.size}
	if o.gzipLevel > 0 {
		var err error
		b.compressor, err = gzip.NewWriterLevel(&b.gzipBuf, o.gzipLevel)
		if err != nil {
			return nil, err
		}
	}
	if o.flushInterval > 0 {
		b.flushTimer = time.AfterFunc(math.MaxInt64, b.flushOnTimer) // the maximum delay keeps the timer from firing before b.flushTimer is assigned
		b.flushTimer.Stop()
	}
	f.AddFlusher(b)
	return b, nil
}

func (b *bufferedSink) write(line []byte) {
	b.mu.Lock()
	for len(b.buf) > 0 && int64(len(b.buf)+len(line)) > b.flushThreshold {
		b.flushAndUnlock()
		b.mu.Lock()
	}
	if b.flushTimer != nil && len(b.buf) == 0 {
		b.flushTimer.Reset(b.opts.flushInterval)
	}
	b.buf = append(b.buf, line...)
	if int64(len(b.buf)) > b.flushThreshold { // a line larger than the buffer is written immediately
		b.flushAndUnlock()
		return
	}
	b.mu.Unlock()
}

func (b *bufferedSink) flushOnTimer() { b.errReporter.tasks.Do("access log flush", b.Flush) }

// Flush writes the buffered lines.
func (b *bufferedSink) Flush() {
	b.mu.Lock()
	b.flushAndUnlock()
}

// disableBuffering flushes the buffer and disables buffering.
func (b *bufferedSink) disableBuffering() {
	b.mu.Lock()
	b.flushThreshold = 0
	b.flushAndUnlock()
}

// flushAndUnlock writes the buffer to the file. The caller must hold mu, which flushAndUnlock releases.
func (b *bufferedSink) flushAndUnlock() {
	if b.flushTimer != nil {
		b.flushTimer.Stop()
	}
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	full := b.buf
	b.buf = b.spareBuf[:0]
	b.mu.Unlock()
	if int64(cap(full)) > 2*b.opts.size {
		b.spareBuf = nil
	} else {
		b.spareBuf = full
	}
	if len(full) == 0 {
		return
	}
	if err := b.writeToFile(full); err != nil {
		b.errReporter.logError(err)
	}
}

// writeToFile writes a buffer to the file, as one gzip member if compression is on. Concatenated members form a valid
// gzip file (RFC 1952, 2.2).
func (b *bufferedSink) writeToFile(full []byte) error {
	if b.compressor != nil {
		b.gzipBuf.Reset()
		b.compressor.Reset(&b.gzipBuf)
		if _, err := b.compressor.Write(full); err != nil {
			return err
		}
		if err := b.compressor.Close(); err != nil {
			return err
		}
		full = b.gzipBuf.Bytes()
	}
	_, err := b.file.Write(full)
	return err
}

func (b *bufferedSink) close() error {
	b.file.RemoveFlusher(b)
	b.Flush()
	return b.file.Close()
}
