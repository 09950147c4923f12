package filter

import (
	"bytes"
	"os"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/lb/yield"
)

// bodyRewriter transforms the body of one response. Each method appends the output that is ready to dst. A rewriter that is
// also a request.Resource is released when the request ends, even if the body is incomplete.
type bodyRewriter interface {
	write(dst, p []byte) ([]byte, error) // processes the next chunk; may buffer input it cannot decide on yet
	end(dst []byte) ([]byte, error)      // emits the remaining output once the body is complete
}

// flusher is a bodyRewriter that holds output back although it could emit it, as a compressor does.
type flusher interface {
	flush(dst []byte) ([]byte, error)
}

// newRewritingWriter returns a ResponseWriter that passes the body through rw to next.
func newRewritingWriter(r *request.Request, next request.ResponseWriter, rw bodyRewriter) *rewritingWriter {
	o := rewritingWriterPool.Get().(*rewritingWriter)
	o.ResponseWriter = next
	o.r = r
	o.pacer = r.Pacer()
	o.bodyRewriter = rw
	o.flusher, _ = rw.(flusher)
	o.inputChunkSize = rewriteChunkSize
	mediaType, _ := cutCharset(contentType(&r.Response))
	o.isEventStream = request.EqualFold(mediaType, "text/event-stream")
	r.Attach(o)
	return o
}

// markBodyRewritten updates the headers of a response whose body is rewritten: the length becomes unknown, ranges are
// disabled and a strong ETag becomes weak.
func markBodyRewritten(r *request.Request) {
	clearContentLength(r)
	weakenETag(r)
}

// markBodyDynamic is like markBodyRewritten for bodies that may differ on every request. Unless keepValidators is set, it
// removes Last-Modified and ETag.
func markBodyDynamic(r *request.Request, keepValidators bool) {
	if keepValidators {
		markBodyRewritten(r)
		return
	}
	clearContentLength(r)
	r.Response.Set(request.HeaderLastModified, nil)
	r.Response.Set(request.HeaderETag, nil)
}

// clearContentLength removes Content-Length and Accept-Ranges.
func clearContentLength(r *request.Request) {
	p := &r.Response
	p.Length = -1
	p.AcceptRanges = false
	if p.Header != nil {
		p.Header.SkipForwarding(request.HeaderContentLength)
		p.Header.SkipForwarding(request.HeaderAcceptRanges)
	}
}

// weakenETag makes a strong ETag weak and removes a malformed one.
func weakenETag(r *request.Request) {
	p := &r.Response
	tag := p.ETag
	generated := true
	if p.Header.WillForward(request.HeaderETag) {
		tag, _ = p.Header.Get(request.HeaderETag)
		generated = false
	}
	switch {
	case tag == nil || bytes.HasPrefix(tag, []byte("W/")):
		return
	case len(tag) == 0 || tag[0] != '"':
		tag = nil
	default:
		tag = r.Arena().CommitScratch(append(append(r.Arena().Scratch(), "W/"...), tag...))
	}
	if generated {
		p.ETag = tag
		return
	}
	p.Set(request.HeaderETag, tag)
}

const (
	// rewriteChunkSize is the amount of input that a rewriter gets at a time. It bounds the output even if the rewriter
	// expands its input greatly.
	rewriteChunkSize = 1 << 10
	// outputBytesBeforeWrite is the amount of output that is buffered before a write.
	outputBytesBeforeWrite = 4 << 10
	// maxPooledBufferSize is the largest buffer that is reused for another request.
	maxPooledBufferSize = 64 << 10
)

var rewritingWriterPool = sync.Pool{New: func() any { return new(rewritingWriter) }}

// rewritingWriter is a ResponseWriter that passes the body through a rewriter.
type rewritingWriter struct {
	request.ResponseWriter
	r              *request.Request
	pacer          *yield.Pacer
	bodyRewriter   bodyRewriter
	inputChunkSize int    // input bytes per call of the rewriter
	pendingOutput  []byte // output not yet written to the next ResponseWriter
	deferredInput  []byte // body bytes not yet rewritten, which TryWrite set aside because the client is slow

	flusher       flusher   // the bodyRewriter, or nil if it holds nothing back
	needsFlush    bool      // the flusher has had input since its last flush
	flushAt       time.Time // when TryFlush stops waiting for more input; zero until it has begun to
	isEventStream bool      // text/event-stream: events must not be delayed
}

// Release implements request.Resource.
func (o *rewritingWriter) Release() {
	if rw, ok := o.bodyRewriter.(request.Resource); ok {
		rw.Release()
	}
	output := o.pendingOutput[:0]
	backlog := o.deferredInput[:0]
	if cap(output) > maxPooledBufferSize {
		output = nil
	}
	if cap(backlog) > maxPooledBufferSize {
		backlog = nil
	}
	*o = rewritingWriter{pendingOutput: output, deferredInput: backlog}
	rewritingWriterPool.Put(o)
}

// rewriteChunk passes the first chunk of p to the rewriter and returns the rest.
func (o *rewritingWriter) rewriteChunk(p []byte) (rest []byte, err error) {
	o.pacer.Checkpoint()
	n := min(len(p), o.inputChunkSize)
	o.needsFlush = o.flusher != nil
	o.pendingOutput, err = o.bodyRewriter.write(o.pendingOutput, p[:n])
	return p[n:], err
}

func (o *rewritingWriter) Write(p []byte) error {
	if err := o.writeDeferredInput(); err != nil {
		return err
	}
	return o.write(p)
}

func (o *rewritingWriter) write(p []byte) (err error) {
	for len(p) > 0 {
		p, err = o.rewriteChunk(p)
		if err != nil {
			return err
		}
		if len(o.pendingOutput) >= outputBytesBeforeWrite {
			err = o.writeOutput()
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// writePending writes output, the bytes that a bodyRewriter has produced so far, to next and returns the emptied
// buffer. A rewriter calls it before writing to next directly, to keep the body in order.
func writePending(next request.ResponseWriter, output []byte) ([]byte, error) {
	if len(output) == 0 {
		return output, nil
	}
	return output[:0], next.Write(output)
}

func (o *rewritingWriter) writeOutput() (err error) {
	o.pendingOutput, err = writePending(o.ResponseWriter, o.pendingOutput)
	return err
}

// writeDeferredInput processes the input that TryWrite deferred.
func (o *rewritingWriter) writeDeferredInput() error {
	if len(o.deferredInput) == 0 {
		return nil
	}
	backlog := o.deferredInput
	o.deferredInput = backlog[:0]
	return o.write(backlog)
}

// TryWrite implements request.ResponseWriter. Once the client falls behind, the rest of p is buffered as input, which may be much
// smaller than its output.
func (o *rewritingWriter) TryWrite(p []byte) (behind bool, err error) {
	if len(o.deferredInput) > 0 {
		o.deferredInput = append(o.deferredInput, p...)
		return true, nil
	}
	for len(p) > 0 && !behind {
		p, err = o.rewriteChunk(p)
		if err != nil {
			return false, err
		}
		if len(o.pendingOutput) >= outputBytesBeforeWrite {
			behind, err = o.tryWriteOutput()
			if err != nil {
				return false, err
			}
		}
	}
	o.deferredInput = append(o.deferredInput, p...)
	return behind, nil
}

// tryWriteOutput is the non-blocking form of writeOutput.
func (o *rewritingWriter) tryWriteOutput() (behind bool, err error) {
	if len(o.pendingOutput) == 0 {
		return false, nil
	}
	behind, err = o.ResponseWriter.TryWrite(o.pendingOutput)
	o.pendingOutput = o.pendingOutput[:0]
	return behind, err
}

func (o *rewritingWriter) SendFile(f *os.File, offset, n int64) error {
	return copyFile(o, f, offset, n)
}

// copyFile writes a part of a file through out's Write.
func copyFile(out request.ResponseWriter, f *os.File, offset, n int64) error {
	buf := fileCopyBufferPool.Get().(*[16 << 10]byte)
	defer fileCopyBufferPool.Put(buf)
	return request.CopyFile(out, f, offset, n, buf[:])
}

var fileCopyBufferPool = sync.Pool{New: func() any { return new([16 << 10]byte) }}

// Splice implements request.ResponseWriter. It splices nothing, because the rewriter must see the body.
func (o *rewritingWriter) Splice(*wire.Socket, int64, time.Duration) (done wire.SpliceResult) {
	return done
}

func (o *rewritingWriter) flushRewriter() (err error) {
	if o.needsFlush {
		o.needsFlush = false
		o.flushAt = time.Time{}
		o.pendingOutput, err = o.flusher.flush(o.pendingOutput)
	}
	return err
}

// flushRewriterIfDue flushes request.FlushDelay after the first call that found data to flush. So a source that never pauses for that
// long is flushed too.
func (o *rewritingWriter) flushRewriterIfDue() error {
	switch {
	case !o.needsFlush:
	case o.isEventStream || o.r.Response.Unbuffered:
		return o.flushRewriter()
	case o.flushAt.IsZero():
		o.flushAt = time.Now().Add(request.FlushDelay)
	case !time.Now().Before(o.flushAt):
		return o.flushRewriter()
	}
	return nil
}

func (o *rewritingWriter) Flush() error {
	if err := o.writeDeferredInput(); err != nil {
		return err
	}
	if err := o.flushRewriter(); err != nil {
		return err
	}
	if err := o.writeOutput(); err != nil {
		return err
	}
	return o.ResponseWriter.Flush()
}

func (o *rewritingWriter) TryFlush() (rest bool, err error) {
	if len(o.deferredInput) > 0 {
		rest, err = o.tryWriteDeferredInput()
		if rest || err != nil {
			return rest, err
		}
	}
	err = o.flushRewriterIfDue()
	if err != nil {
		return false, err
	}
	rest, err = o.tryWriteOutput()
	if rest || err != nil {
		return rest, err
	}
	rest, err = o.ResponseWriter.TryFlush()
	return rest || o.needsFlush, err
}

// tryWriteDeferredInput is the non-blocking form of writeDeferredInput.
func (o *rewritingWriter) tryWriteDeferredInput() (behind bool, err error) {
	behind, err = o.ResponseWriter.TryFlush()
	if behind || err != nil {
		return behind, err
	}
	backlog := o.deferredInput
	o.deferredInput = nil // detach the buffer, because TryWrite may defer part of this input again
	behind, err = o.TryWrite(backlog)
	if behind || err != nil {
		return behind, err
	}
	return false, o.flushRewriter() // this input has waited already
}

func (o *rewritingWriter) End(trailers *request.Header) error {
	if err := o.writeDeferredInput(); err != nil {
		return err
	}
	var err error
	o.pendingOutput, err = o.bodyRewriter.end(o.pendingOutput)
	if err != nil {
		return err
	}
	err = o.writeOutput()
	if err != nil {
		return err
	}
	return o.ResponseWriter.End(trailers)
}
