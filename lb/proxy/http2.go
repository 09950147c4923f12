package proxy

import (
	"context"

	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
)

// http2Protocol implements protocol for HTTP/2. Each exchange is a stream on a shared connection.
type http2Protocol struct{}

func (http2Protocol) acquire(x *fetch, peer *upstream.Peer, _ bool) *failure {
	if x.client = x.Target.Idle.Reserve(peer, x.profile, x.Now); x.client != nil {
		x.reused = true
		return nil
	}
	var fresh bool
	err := x.runDial(func(ctx context.Context) (err error) {
		x.client, fresh, err = x.Target.Idle.ReserveOrDial(ctx, peer, x.profile, x.h.ReadTimeout)
		return err
	})
	x.reused = !fresh
	if err != nil {
		return x.dialFailure(err)
	}
	return nil
}

func (http2Protocol) send(x *fetch) *failure {
	data := x.body.inMemory()
	x.streamRequest = http2.ClientRequest{
		Header: x.out, Secure: x.profile.TLS != nil, MaxResponseHeaderSize: x.h.limits.TotalSize, NoResponseBody: x.method() == request.MethodHead,
		Body: data, End: x.body.isEmpty() || data != nil,
	}
	s, taken, err := x.client.Open(&x.streamRequest)
	x.client = nil
	if err != nil {
		return x.waitFailure(err)
	}
	x.stream, x.peer, x.sent, x.streamEnded = s, s, true, false
	x.currentAttempt().Sent = s.Sent()
	s.SetWriteTimeout(x.h.SendTimeout)
	s.OnSlowRead(x.Now, x.watchDelay(), x.onPause)
	if x.streamRequest.End && taken == len(data) {
		x.phase = readingHeader
		s.SetReadTimeout(x.Now, x.h.ReadTimeout)
		return nil
	}
	x.phase = sending
	s.SetReadTimeout(x.Now, 0) // the read timeout starts after the body is sent; see pollUpload
	x.body.startUpload(&http2BodyWriter{ClientStream: s, trailers: x.h.requestTrailers}, taken)
	return nil
}

func (http2Protocol) readHeader(x *fetch) *failure {
	for {
		h := &x.r.Upstream
		status, err := x.stream.ResponseHeader(h, x.r.Arena().Scratch())
		if err != nil {
			return x.waitFailure(err)
		}
		if status != 0 {
			h.Buf = x.r.Arena().Commit(h.Buf)
			x.line.Status = status
			x.currentAttempt().Received += int64(len(h.Buf))
			return nil
		}
		if err := x.stream.Wait(); err != nil {
			return x.waitFailure(err)
		}
	}
}

func (http2Protocol) initFraming(x *fetch) *failure {
	p := &x.r.Response
	p.Length = x.stream.ContentLength()
	p.NoBody = x.r.MethodID == request.MethodHead || x.line.Status == 204 || x.line.Status == 304
	x.r.Trailers.Reset(nil)
	x.reusable = true
	return nil
}

func (http2Protocol) nextChunk(x *fetch) ([]byte, error) {
	if x.streamEnded {
		return nil, nil
	}
	p, done, err := x.stream.Next()
	a := x.currentAttempt()
	a.Received += int64(len(p))
	a.Length += int64(len(p))
	if x.streamEnded = done; done {
		t := &x.r.Trailers
		x.stream.Trailers(t, x.r.Arena().Scratch())
		t.Buf = x.r.Arena().Commit(t.Buf)
	}
	return p, err
}

func (http2Protocol) fill(x *fetch) error { return x.stream.Wait() }

func (http2Protocol) done(x *fetch) bool { return x.streamEnded }

func (http2Protocol) remaining(x *fetch) int64 {
	if length := x.r.Response.Length; length >= 0 && !x.r.Response.NoBody {
		return length - x.currentAttempt().Length
	}
	return -1
}

func (http2Protocol) release(x *fetch, _ bool) {
	x.stream.Close()
	x.stream = nil
}

// http2BodyWriter writes a request body to an HTTP/2 stream.
type http2BodyWriter struct {
	*http2.ClientStream
	trailers bool // forward trailers to the peer
}

func (b *http2BodyWriter) send(p []byte, last bool) error { return b.Write(p, last) }

func (b *http2BodyWriter) finish(trailers *request.Header) error {
	if b.trailers && len(trailers.Fields) > 0 {
		return b.WriteTrailers(trailers)
	}
	return b.Write(nil, true)
}

func (b *http2BodyWriter) truncate() { b.Cancel() }

func (b *http2BodyWriter) abort() { b.Cancel() }
