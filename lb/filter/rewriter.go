package filter

import (
	"bytes"
	"os"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// rewriter transforms the body of one response. Each method appends the output that is ready to dst. A rewriter that is
// also a request.Resource is released when the request ends, even if the body is incomplete.
type rewriter interface {
	write(dst, p []byte) ([]byte, error) // processes the next chunk; may buffer input it cannot decide on yet
	flush(dst []byte) ([]byte, error)    // emits as much as possible now, for unbuffered responses
	end(dst []byte) ([]byte, error)      // the body is complete
}

// newRewriteOut returns an Out that passes the body through rw to next.
func newRewriteOut(r *request.Request, next request.ResponseWriter, rw rewriter) *rewriteOut {
	o := rewriteOutPool.Get().(*rewriteOut)
	o.ResponseWriter, o.r, o.rewriter, o.chunkSize = next, r, rw, rewriteChunkSize
	mediaType, _ := cutCharset(contentType(&r.Response))
	o.isEventStream = request.EqualFold(mediaType, []byte("text/event-stream"))
	r.Attach(o)
	return o
}

// markRewritten updates the headers of a response whose body is rewritten: the length becomes unknown, ranges are
// disabled and a strong ETag becomes weak.
func markRewritten(r *request.Request) {
	clearLength(r)
	weakenETag(r)
}

// markDynamic is like markRewritten for bodies that may differ on every request. Unless keepValidators is set, it
// removes Last-Modified and ETag.
func markDynamic(r *request.Request, keepValidators bool) {
	if keepValidators {
		markRewritten(r)
		return
	}
	clearLength(r)
	r.Response.Set(request.HeaderLastModified, nil)
	r.Response.Set(request.HeaderETag, nil)
}

// clearLength removes Content-Length and Accept-Ranges.
func clearLength(r *request.Request) {
	p := &r.Response
	p.Length, p.AcceptRanges = -1, false
	if p.Header != nil {
		p.Header.SkipID(request.HeaderContentLength)
		p.Header.SkipID(request.HeaderAcceptRanges)
	}
}

// weakenETag makes a strong ETag weak and removes a malformed one.
func weakenETag(r *request.Request) {
	p := &r.Response
	tag, generated := p.ETag, true
	if p.Header.HasUnskipped(request.HeaderETag) {
		tag, _ = p.Header.Get(request.HeaderETag)
		generated = false
	}
	switch {
	case tag == nil || bytes.HasPrefix(tag, []byte("W/")):
		return
	case len(tag) == 0 || tag[0] != '"':
		tag = nil
	default:
		tag = r.Arena().Commit(append(append(r.Arena().Scratch(), "W/"...), tag...))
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
	// rewriteSendThreshold is the amount of output that is buffered before a write.
	rewriteSendThreshold = 4 << 10
	// maxPooledBuffer is the largest buffer that is reused for another request.
	maxPooledBuffer = 64 << 10
)

var rewriteOutPool = sync.Pool{New: func() any { return new(rewriteOut) }}

// rewriteOut is an Out that passes the body through a rewriter.
type rewriteOut struct {
	request.ResponseWriter
	r          *request.Request
	rewriter   rewriter
	chunkSize  int    // input bytes per call of the rewriter
	output     []byte // output not yet written to Out
	backlog    []byte // input that Offer deferred because of backpressure
	needsFlush bool   // the rewriter may be holding back output

	isEventStream bool // text/event-stream: events must not be delayed
}

// Release implements request.Resource.
func (o *rewriteOut) Release() {
	if rw, ok := o.rewriter.(request.Resource); ok {
		rw.Release()
	}
	output, backlog := o.output[:0], o.backlog[:0]
	if cap(output) > maxPooledBuffer {
		output = nil
	}
	if cap(backlog) > maxPooledBuffer {
		backlog = nil
	}
	*o = rewriteOut{output: output, backlog: backlog}
	rewriteOutPool.Put(o)
}

// rewriteChunk passes the first chunk of p to the rewriter and returns the rest.
func (o *rewriteOut) rewriteChunk(p []byte) (rest []byte, err error) {
	n := min(len(p), o.chunkSize)
	o.needsFlush = true
	o.output, err = o.rewriter.write(o.output, p[:n])
	return p[n:], err
}

// Write implements request.ResponseWriter.
func (o *rewriteOut) Write(p []byte) error {
	if err := o.writeBacklog(); err != nil {
		return err
	}
	return o.write(p)
}

func (o *rewriteOut) write(p []byte) (err error) {
	for len(p) > 0 {
		if p, err = o.rewriteChunk(p); err != nil {
			return err
		}
		if len(o.output) >= rewriteSendThreshold {
			if err = o.writeOutput(); err != nil {
				return err
			}
		}
	}
	return nil
}

// writePending writes a rewriter's pending output. A rewriter calls it before writing to next directly.
func writePending(next request.ResponseWriter, output []byte) ([]byte, error) {
	if len(output) == 0 {
		return output, nil
	}
	return output[:0], next.Write(output)
}

// writeOutput writes the buffered output to the next Out.
func (o *rewriteOut) writeOutput() error {
	if len(o.output) == 0 {
		return nil
	}
	err := o.ResponseWriter.Write(o.output)
	o.output = o.output[:0]
	return err
}

// writeBacklog processes the input that Offer deferred.
func (o *rewriteOut) writeBacklog() error {
	if len(o.backlog) == 0 {
		return nil
	}
	backlog := o.backlog
	o.backlog = backlog[:0]
	return o.write(backlog)
}

// TryWrite implements request.ResponseWriter. Once the client falls behind, the rest of p is buffered as input, which may be much
// smaller than its output.
func (o *rewriteOut) TryWrite(p []byte) (behind bool, err error) {
	if len(o.backlog) > 0 {
		o.backlog = append(o.backlog, p...)
		return true, nil
	}
	for len(p) > 0 && !behind {
		if p, err = o.rewriteChunk(p); err != nil {
			return false, err
		}
		if len(o.output) >= rewriteSendThreshold {
			if behind, err = o.offerOutput(); err != nil {
				return false, err
			}
		}
	}
	o.backlog = append(o.backlog, p...)
	return behind, nil
}

// offerOutput is the non-blocking form of writeOutput.
func (o *rewriteOut) offerOutput() (behind bool, err error) {
	if len(o.output) == 0 {
		return false, nil
	}
	behind, err = o.ResponseWriter.TryWrite(o.output)
	o.output = o.output[:0]
	return behind, err
}

// SendFile implements request.ResponseWriter.
func (o *rewriteOut) SendFile(f *os.File, offset, n int64) error {
	buf := fileBuffers.Get().(*[16 << 10]byte)
	defer fileBuffers.Put(buf)
	return request.CopyFile(o, f, offset, n, buf[:])
}

var fileBuffers = sync.Pool{New: func() any { return new([16 << 10]byte) }}

// Splice implements request.ResponseWriter. It splices nothing, because the rewriter must see the body.
func (o *rewriteOut) Splice(*wire.Socket, int64, time.Duration) (done wire.SpliceResult) { return done }

// flushRewriter flushes the rewriter for unbuffered responses and event streams. For other responses a flush would only
// enlarge the output.
func (o *rewriteOut) flushRewriter() (err error) {
	if o.needsFlush && (o.isEventStream || o.r.Response.Unbuffered) {
		o.needsFlush = false
		o.output, err = o.rewriter.flush(o.output)
	}
	return err
}

// Flush implements request.ResponseWriter.
func (o *rewriteOut) Flush() error {
	if err := o.writeBacklog(); err != nil {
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

// TryFlush implements request.ResponseWriter.
func (o *rewriteOut) TryFlush() (rest bool, err error) {
	if rest, err = o.ResponseWriter.TryFlush(); rest || err != nil {
		return rest, err
	}
	backlog := o.backlog
	o.backlog = nil // Offer may defer part of it again
	if rest, err = o.TryWrite(backlog); rest || err != nil {
		return rest, err
	}
	if err = o.flushRewriter(); err != nil {
		return false, err
	}
	if rest, err = o.offerOutput(); rest || err != nil {
		return rest, err
	}
	return o.ResponseWriter.TryFlush()
}

// End implements request.ResponseWriter.
func (o *rewriteOut) End(trailers *request.Header) error {
	if err := o.writeBacklog(); err != nil {
		return err
	}
	var err error
	if o.output, err = o.rewriter.end(o.output); err != nil {
		return err
	}
	if err = o.writeOutput(); err != nil {
		return err
	}
	return o.ResponseWriter.End(trailers)
}
