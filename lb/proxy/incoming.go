package proxy

import (
	"io"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// acceptResponse removes hop-by-hop headers and prepares x to serve as the response's request.ResponseBody.
func (x *upstreamFetch) acceptResponse() {
	removeUnusableHeaders(&x.r.UpstreamHeader)
	http1.SkipHopByHop(&x.r.UpstreamHeader)
	x.errorLogPhase = phaseReadingBody
	x.hasResponse = true
	if x.r.FetchOptions.IgnoreClientAbort {
		x.unwatchClientDisconnect()
	}
	p := &x.r.Response
	p.Status = x.statusLine.Status
	if x.statusLine.Reason != (request.Span{}) { // HTTP/2 has no reason phrase
		p.ReasonPhrase = x.r.UpstreamHeader.Bytes(x.statusLine.Reason)
	}
	if x.body.upload != nil && x.isTwoWay() {
		x.beginTwoWay()
	}
	if p.Length < 0 {
		x.trackEventStream()
	}
}

// singletonResponseHeaders are the response headers of which nginx uses only the first.
var singletonResponseHeaders = request.NewHeaderSet(
	request.HeaderContentType, request.HeaderDate, request.HeaderETag, request.HeaderExpires, request.HeaderLastModified,
	request.HeaderLocation, request.HeaderServer, request.HeaderStatus,
) | accelHeaders

// removeUnusableHeaders removes the repetitions of singletonResponseHeaders, and an empty Content-Type, which is how a PHP
// script turns off its default type.
func removeUnusableHeaders(h *request.Header) {
	if repeated := h.RepeatedIDs() & singletonResponseHeaders; repeated != 0 {
		h.DeleteFunc(func(f *request.HeaderField) bool { return repeated.Has(f.ID) && f != &h.Fields[h.Index(f.ID)] })
	}
	if value, ok := h.Get(request.HeaderContentType); ok && len(value) == 0 {
		h.DeleteFunc(func(f *request.HeaderField) bool { return f.ID == request.HeaderContentType })
	}
}

func (x *upstreamFetch) Next() (request.Chunk, error) {
	if x.firstBodyReadAt == 0 {
		x.readBytesPerSecond = 0
		if x.fetcher.limitRate != nil {
			x.readBytesPerSecond = x.evalLimitRate()
		}
		x.firstBodyReadAt = x.Now
	}
	for !x.attemptEnded {
		chunk, err := x.proto.nextChunk(x)
		switch {
		case err != nil:
			return request.Chunk{}, x.abortResponse(err)
		case len(chunk) > 0:
			return request.Chunk{Bytes: chunk}, nil
		case x.proto.responseComplete(x):
			x.completeAttempt()
		default:
			if err := x.readMoreBody(); err != nil {
				return request.Chunk{}, err
			}
		}
	}
	return request.Chunk{}, io.EOF
}

// framingError reports a malformed response body.
type framingError struct{ cause error }

func (e *framingError) Error() string {
	return "upstream sent invalid chunked response: " + e.cause.Error()
}

// readMoreBody waits for more of the body.
func (x *upstreamFetch) readMoreBody() error {
	if x.readBytesPerSecond > 0 {
		err := x.throttle()
		x.endServerWait(false)
		if err != nil {
			return err
		}
	}
	x.Now = wire.Now()
	x.peerConn.SetReadTimeout(x.Now, x.fetcher.ReadTimeout)
	x.peerConn.OnSlowRead(x.Now, 0, x.beforeBodyReadBlocks)
	err := x.proto.fillReadBuffer(x)
	x.endBodyWait()
	if err != nil {
		return x.abortResponse(err)
	}
	return nil
}

func (x *upstreamFetch) Remaining() int64 {
	if x.attemptEnded || x.proto.responseComplete(x) {
		return 0
	}
	return x.proto.bodyBytesRemaining(x)
}

// minSpliceSize is the smallest remaining body length that is spliced.
const minSpliceSize = 32 << 10

// canSplice reports whether the kernel can move the rest of the body to the client. x may be nil.
func (x *upstreamFetch) canSplice() bool {
	if x == nil || x.conn == nil || x.bodyDecoder.Remaining() < minSpliceSize {
		return false
	}
	return len(x.conn.Buffered()) == 0 && x.conn.IsPlaintext() && x.readBytesPerSecond <= 0
}

// splice sends the remainder of a long body of known length to the client with splice(2). rest holds bytes read from
// the upstream that the client has not accepted. keptUp is false if the client fell behind.
func (x *upstreamFetch) splice(out request.ResponseWriter) (rest []byte, keptUp bool, err error) {
	left := x.bodyDecoder.Remaining()
	x.Now = wire.Now()
	x.armSlowUpstreamCallback(x.Now)
	x.conn.StopDelayingACKs()
	done := out.Splice(&x.conn.Socket, left, x.fetcher.ReadTimeout)
	a := x.currentAttempt()
	got := done.BytesMoved + int64(len(done.Unsent))
	a.BytesReceived += got
	a.BodyBytesReceived += got
	x.bodyDecoder.SkipBytes(got)
	x.endBodyWait()
	switch {
	case done.ReadErr != nil:
		return nil, false, x.abortResponse(done.ReadErr)
	case done.WriteErr != nil:
		return nil, false, request.ErrClientClosed
	}
	return done.Unsent, got == left && len(done.Unsent) == 0, nil
}

// completeAttempt ends an attempt whose response was read completely. The connection is released before the last bytes are
// written to the client.
func (x *upstreamFetch) completeAttempt() {
	if x.attemptEnded {
		return
	}
	x.attemptEnded = true
	x.connReusable = x.connReusable && x.proto.responseComplete(x)
	x.endUsedAttempt(endComplete, "")
	x.releaseConn()
}

func (x *upstreamFetch) SetLogContext() { x.setLogURL(x.currentAttempt().Addr) }

// Close implements request.ResponseBody. The connection is not reused if the response was not read completely.
func (x *upstreamFetch) Close() {
	switch {
	case x.attemptEnded:
	case x.connReusable && x.proto.responseComplete(x):
		x.completeAttempt()
	case x.hasUploadAbortedClient():
		_ = x.abortResponse(request.ErrClientClosed) // the caller has seen its write fail
	default:
		x.attemptEnded = true
		x.Now = wire.Now()
		x.endUsedAttempt(endByOthers, "")
		x.discardConn()
	}
	x.free()
}

// throttle sleeps as needed to keep the upstream read rate below proxy_limit_rate.
func (x *upstreamFetch) throttle() error {
	due := x.firstBodyReadAt + int64(float64(x.currentAttempt().BodyBytesReceived)/float64(x.readBytesPerSecond)*float64(time.Second))
	for first := true; ; first = false {
		left := time.Duration(due - wire.Now())
		switch {
		case left <= 0:
			return nil
		case x.clientAborted.Load():
			return request.ErrClientClosed
		case first && !x.r.Response.WrittenByOtherGoroutine:
			x.handleSlowUpstream()
		}
		x.isWaitRecorded = true
		x.r.BeginDirectiveWait("proxy_limit_rate")
		time.Sleep(min(left, slowUpstreamThreshold))
	}
}

// evalLimitRate returns proxy_limit_rate in bytes per second, or 0 for no limit. As in nginx, it applies only to
// buffered responses.
func (x *upstreamFetch) evalLimitRate() int64 {
	if x.r.Response.Unbuffered {
		return 0
	}
	if n, ok := config.ParseSize(string(x.fetcher.limitRate.Value(x.r))); ok {
		return n
	}
	return 0
}
