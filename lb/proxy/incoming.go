package proxy

import (
	"errors"
	"io"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// acceptResponse removes hop-by-hop headers and prepares x to serve as the response's request.ResponseBody.
func (x *fetch) acceptResponse() {
	http1.SkipHopByHop(&x.r.Upstream)
	x.phase = readingBody
	x.hasResponse = true
	if x.r.FetchOptions.IgnoreClientAbort {
		x.unwatchClient()
	}
	p := &x.r.Response
	p.Status = x.line.Status
	if x.line.Reason != (request.Span{}) { // HTTP/2 has no reason phrase
		p.Reason = x.r.Upstream.Bytes(x.line.Reason)
	}
}

// Next implements request.ResponseBody.
func (x *fetch) Next() (request.Chunk, error) {
	if x.bodyStart == 0 {
		x.rateLimit, x.bodyStart = x.evalLimitRate(), x.Now
	}
	for !x.ended {
		chunk, err := x.proto.nextChunk(x)
		switch {
		case err != nil:
			return request.Chunk{}, x.abortResponse(err)
		case len(chunk) > 0:
			return request.Chunk{Bytes: chunk}, nil
		case x.proto.done(x):
			x.finish()
		default:
			if err := x.receive(); err != nil {
				return request.Chunk{}, err
			}
		}
	}
	return request.Chunk{}, io.EOF
}

// framingError reports a malformed response body.
type framingError struct{ cause error }

// Error implements error.
func (e *framingError) Error() string {
	return "upstream sent invalid chunked response: " + e.cause.Error()
}

// receive waits for more of the body.
func (x *fetch) receive() error {
	if x.rateLimit > 0 {
		if err := x.throttle(); err != nil {
			return err
		}
	}
	now := wire.Now()
	x.peer.SetReadTimeout(now, x.h.ReadTimeout)
	x.peer.OnSlowRead(now, 0, x.onWait)
	if err := x.proto.fill(x); err != nil {
		return x.abortResponse(err)
	}
	x.Now = wire.Now()
	return nil
}

// Remaining implements request.ResponseBody.
func (x *fetch) Remaining() int64 {
	if x.ended || x.proto.done(x) {
		return 0
	}
	return x.proto.remaining(x)
}

// minSpliceSize is the smallest remaining body length that is spliced.
const minSpliceSize = 32 << 10

// splice moves the rest of a long body of known length in the kernel. rest holds bytes read from the upstream that the
// client has not accepted. keptUp reports whether the client kept up.
func (x *fetch) splice(out request.ResponseWriter) (rest []byte, keptUp bool, err error) {
	if x.conn == nil {
		return nil, true, nil
	}
	left := x.decoder.Remaining()
	if left < minSpliceSize || len(x.conn.Buffered()) > 0 || !x.conn.IsPlaintext() || x.rateLimit > 0 {
		return nil, true, nil
	}
	x.conn.OnSlowRead(wire.Now(), x.watchDelay(), x.onPause)
	done := out.Splice(&x.conn.Socket, left, x.h.ReadTimeout)
	a := x.currentAttempt()
	got := done.Moved + int64(len(done.Unsent))
	a.Received += got
	a.Length += got
	x.decoder.Advance(got)
	x.Now = wire.Now()
	switch {
	case done.ReadErr != nil:
		return nil, false, x.abortResponse(done.ReadErr)
	case done.WriteErr != nil:
		return nil, false, request.ErrClientClosed
	}
	return done.Unsent, got == left && len(done.Unsent) == 0, nil
}

// finish ends an attempt whose response was read completely. The connection is released before the last bytes are
// written to the client.
func (x *fetch) finish() {
	if x.ended {
		return
	}
	x.ended = true
	x.reusable = x.reusable && x.proto.done(x)
	x.recordSuccess()
	x.releaseConn()
}

// abortResponse ends a response that the peer did not complete. If the client aborted its request body first, that
// error is reported instead.
func (x *fetch) abortResponse(err error) error {
	if x.aborted.Load() || errors.Is(err, wire.ErrInterrupted) {
		return request.ErrClientClosed
	}
	f := x.classifyError(err)
	a := x.currentAttempt()
	a.Response = x.elapsed()
	x.setLogURL(a.Addr)
	reqErr, level := &request.Error{Source: request.Upstream, Status: f.status, Reason: f.message}, errorlog.Error
	if e := x.body.clientError(); e != nil {
		reqErr, level = e, errorlog.Info
	}
	x.r.LogError(level, reqErr.Error())
	x.ended = true
	x.discardConn()
	x.recordSuccess() // as in nginx, errors after the header do not count toward max_fails
	return reqErr
}

// SetLogContext implements request.ResponseBody.
func (x *fetch) SetLogContext() { x.setLogURL(x.currentAttempt().Addr) }

// Close implements request.ResponseBody. The connection is not reused if the response was not read completely.
func (x *fetch) Close() {
	switch {
	case x.ended:
	case x.reusable && x.proto.done(x):
		x.finish()
	default:
		x.ended = true
		x.Now = wire.Now()
		x.recordSuccess()
		x.discardConn()
	}
	x.free()
}

// throttle sleeps as needed to keep the upstream read rate below proxy_limit_rate.
func (x *fetch) throttle() error {
	due := x.bodyStart + int64(float64(x.currentAttempt().Length)/float64(x.rateLimit)*float64(time.Second))
	for first := true; ; first = false {
		left := time.Duration(due - wire.Now())
		switch {
		case left <= 0:
			return nil
		case x.aborted.Load():
			return request.ErrClientClosed
		case first && !x.r.Response.Spooled:
			x.handleSlowUpstream()
		}
		time.Sleep(min(left, slowUpstreamDelay))
	}
}

// evalLimitRate returns proxy_limit_rate in bytes per second, or 0 for no limit. As in nginx, it applies only to
// buffered responses.
func (x *fetch) evalLimitRate() int64 {
	if x.h.limitRate == nil || x.r.Response.Unbuffered {
		return 0
	}
	n, ok := config.ParseSize(string(x.h.limitRate.Value(x.r)))
	if !ok {
		return 0
	}
	return n
}
