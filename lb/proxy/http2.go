package proxy

import (
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
)

// http2Protocol implements upstreamProtocol for HTTP/2. Each request is a stream on a shared connection.
type http2Protocol struct{}

func (http2Protocol) acquire(x *upstreamFetch, peer *upstream.Peer, _ bool) *attemptFailure {
	pool := x.Target.IdleConns
	if !x.needsFirstStream {
		x.http2Client = pool.ReserveStream(peer, x.connProfile, x.Now)
	}
	if x.http2Client != nil {
		x.connReused = true
		return nil
	}
	ctx := &lazyDialCtx{x: x}
	defer ctx.stop()
	x.streamHop.Announce()
	var err error
	fresh := true
	if x.needsFirstStream {
		x.http2Client, err = pool.DialFirstStream(ctx.start(), peer, x.connProfile, x.fetcher.ReadTimeout)
	} else {
		x.http2Client, fresh, err = pool.ReserveStreamOrDial(ctx.start(), peer, x.connProfile, x.fetcher.ReadTimeout)
	}
	if !fresh || err != nil {
		x.streamHop.Cancel()
	}
	x.connReused = !fresh
	if err != nil {
		return x.dialFailure(err)
	}
	return nil
}

// writeHeader builds the request headers in HTTP/1 format; the upstream stream later converts them to HTTP/2.
func (http2Protocol) writeHeader(x *upstreamFetch, hops int) *attemptFailure {
	x.writeHTTPHeader(hops)
	return nil
}

func (http2Protocol) send(x *upstreamFetch) *attemptFailure {
	data := x.body.inMemory()
	req := http2.ClientRequest{
		Header:                x.requestBuf,
		IsHTTPS:               x.connProfile.TLS != nil,
		MaxResponseHeaderSize: x.fetcher.responseHeaderLimits.MaxHeaderSize,
		NoResponseBody:        x.method() == request.MethodHead,
		Body:                  data,
		BodyComplete:          x.body.isEmpty() || data != nil,
	}
	s, taken, err := x.http2Client.Open(&req)
	x.http2Client = nil
	if err != nil {
		return x.failureFromWaitError(err)
	}
	x.stream = s
	x.peerConn = s
	x.requestSent = true
	x.streamEnded = false
	x.currentAttempt().BytesSent = s.BytesSent()
	s.SetWriteTimeout(x.fetcher.SendTimeout)
	x.armSlowUpstreamCallback(x.Now)
	if req.BodyComplete && taken == len(data) {
		x.errorLogPhase = phaseReadingHeader
		s.SetReadTimeout(x.Now, x.fetcher.ReadTimeout)
		return nil
	}
	x.errorLogPhase = phaseSending
	s.SetReadTimeout(x.Now, 0) // the read timeout starts after the body is sent; see checkUploadFinished
	x.body.startResendableUpload(&http2BodyWriter{ClientStream: s, forwardTrailers: x.fetcher.forwardsRequestTrailers}, taken)
	return nil
}

func (http2Protocol) readHeader(x *upstreamFetch) *attemptFailure {
	for {
		h := &x.r.UpstreamHeader
		status, err := x.stream.ResponseHeader(h, x.r.Arena().Scratch())
		if err != nil {
			return x.failureFromWaitError(err)
		}
		if status != 0 {
			h.Buf = x.r.Arena().CommitScratch(h.Buf)
			x.statusLine.Status = status
			x.currentAttempt().BytesReceived += int64(len(h.Buf))
			return nil
		}
		if err := x.stream.Wait(); err != nil {
			return x.failureFromWaitError(err)
		}
	}
}

func (http2Protocol) initFraming(x *upstreamFetch) *attemptFailure {
	p := &x.r.Response
	p.Length = x.stream.ContentLength()
	p.NoBody = x.r.MethodID == request.MethodHead || x.statusLine.Status == 204 || x.statusLine.Status == 304
	x.connReusable = true
	return nil
}

func (http2Protocol) nextChunk(x *upstreamFetch) ([]byte, error) {
	if x.streamEnded {
		return nil, nil
	}
	p, done, err := x.stream.Next()
	a := x.currentAttempt()
	a.BytesReceived += int64(len(p))
	a.BodyBytesReceived += int64(len(p))
	x.streamEnded = done
	if done {
		t := &x.r.UpstreamTrailers
		x.stream.Trailers(t, x.r.Arena().Scratch())
		t.Buf = x.r.Arena().CommitScratch(t.Buf)
	}
	return p, err
}

func (http2Protocol) fillReadBuffer(x *upstreamFetch) error { return x.stream.Wait() }

func (http2Protocol) responseComplete(x *upstreamFetch) bool { return x.streamEnded }

func (http2Protocol) bodyBytesRemaining(x *upstreamFetch) int64 {
	if length := x.r.Response.Length; length >= 0 && !x.r.Response.NoBody {
		return length - x.currentAttempt().BodyBytesReceived
	}
	return -1
}

func (http2Protocol) release(x *upstreamFetch, _ bool) {
	x.stream.Close()
	x.stream = nil
}

// http2BodyWriter writes a request body to an HTTP/2 stream.
type http2BodyWriter struct {
	*http2.ClientStream
	forwardTrailers bool
}

func (b *http2BodyWriter) send(p []byte, last bool) error { return b.Write(p, last) }

func (b *http2BodyWriter) finish(trailers *request.Header) error {
	if b.forwardTrailers && len(trailers.Fields) > 0 {
		return b.WriteTrailers(trailers)
	}
	return b.Write(nil, true)
}

func (b *http2BodyWriter) truncate() { b.Cancel() }

func (b *http2BodyWriter) abort() { b.Cancel() }
