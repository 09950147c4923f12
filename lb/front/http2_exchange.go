package front

import (
	"errors"
	"io"
	"os"
	"runtime/debug"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/wire"
)

// http2Exchange is the state of an active HTTP/2 request.
type http2Exchange struct {
	exchange
	stream http2.ServerStream

	hasTrailers bool // add_trailer applies to the response
}

func newHTTP2Exchange() *http2Exchange {
	x := &http2Exchange{}
	x.stream.Request, x.stream.UserData = &x.r, x
	return x
}

// begin prepares x for a new request on c.
func (x *http2Exchange) begin(c *conn, g *site.Generation) {
	x.exchange.begin(c, g)
	x.r.Out = x
	x.r.Body.Source = x
	x.hasTrailers = false
}

// serve runs one request through the phases and logs it.
func (x *http2Exchange) serve() {
	defer x.recoverPanic()
	x.c.front.requests.Add(1)
	x.markActive()
	if bad := x.validateRequest(); bad != nil {
		x.rejectMalformed(bad)
	} else {
		x.handle()
	}
	if x.r.LimitConnStatus != zone.NotChecked {
		x.stream.ReleaseConnLimits()
	}
	x.markInactive()
	x.finish()
}

// validateRequest validates the headers as a whole, using the HTTP/1 rules.
func (x *http2Exchange) validateRequest() *request.Error {
	switch {
	case x.stream.Malformed != "":
		return clientError(400, x.stream.Malformed)
	case x.stream.TooLarge:
		return clientError(494, "client sent too large request while reading client request headers")
	}
	if r := &x.r; r.MethodID == request.MethodOptions && string(r.Header.Bytes(r.Target)) == "*" {
		return clientError(400, "client sent invalid :path header: \"*\"") // "OPTIONS *" is unsupported, as in HTTP/1
	}
	return http1.CheckRequest(&x.r)
}

// finish logs the request and releases its generation.
func (x *http2Exchange) finish() {
	r := &x.r
	switch {
	case x.tunnel:
		_ = x.stream.Finish(true) // fails only if the client is gone
	case errors.Is(x.stream.Err(), http2.ErrClientTimeout):
		r.LogError(errorlog.Info, msgSendTimeout)
	case x.clientGone:
		r.LogError(errorlog.Info, errClientGone.Error())
	}
	if r.Response.Cancelled {
		x.stream.ResetCode = http2.Cancel
	}
	r.Response.Sent = x.stream.Sent()
	if x.loc != nil && x.loc.Conf.PostAction != "" {
		_ = x.stream.Flush() // otherwise the response would go out after the log; fails only if the client is gone
	}
	x.postAction()
	x.logRequest()
	r.Body.Release()
	x.release()
}

// recoverPanic logs a panic and ends only this request.
func (x *http2Exchange) recoverPanic() {
	if panicValue := recover(); panicValue != nil {
		x.c.front.log.Logf(errorlog.Alert, x.c.Number, "request given up after a fault in weir: %v\n%s", panicValue, debug.Stack())
		x.markInactive()
		x.release()
	}
}

// Next implements request.BodySource.
func (x *http2Exchange) Next() ([]byte, error) {
	if x.r.Body.ExpectContinue {
		x.r.Body.ExpectContinue = false
		if err := x.WriteInterim(100, nil); err != nil {
			return nil, clientError(499, "client closed connection")
		}
	}
	x.stream.BodyTimeout = x.loc.Conf.ClientBodyTimeout
	p, err := x.stream.Read()
	switch {
	case err == nil:
		return p, x.checkBodySize(len(p))
	case err == io.EOF:
		return nil, err
	case err == http2.ErrClientTimeout:
		x.requestTruncated = true
		return nil, clientError(408, "client timed out (110: Connection timed out)")
	case err == http2.ErrCancelled: // canceled by weir; the client still expects a response
		return nil, clientError(400, "body given up")
	}
	if bad, ok := errors.AsType[*http2.StreamError](err); ok {
		return nil, clientError(400, bad.Reason)
	}
	x.requestTruncated = true
	return nil, clientError(400, "client prematurely closed stream")
}

// ReadIfComplete implements request.BodySource.
func (x *http2Exchange) ReadIfComplete() ([]byte, bool) {
	if x.r.Body.Framing != request.FramingLength {
		return nil, false
	}
	return x.stream.ReadBufferedBody()
}

// Cancel implements request.BodySource.
func (x *http2Exchange) Cancel() { x.stream.CancelRead() }

// WriteHeader implements request.ResponseWriter.
func (x *http2Exchange) WriteHeader() error {
	x.finalizeHeader()
	r := &x.r
	p := &r.Response
	if x.stream.ExtendedConnect && p.Status >= 200 && p.Status < 300 {
		// The client would take a 2xx for a successful protocol switch.
		p.Status, p.Reason = 502, nil
	}
	x.configureStream()
	x.hasTrailers = !p.NoBody && x.loc.Trailers.AppliesTo(p.Status)
	o := http2.HeaderOptions{
		Server: x.serverToken(), Date: x.c.front.clock.date(),
		EndStream: p.NoBody || p.Length == 0 && !x.hasTrailers,
	}
	if p.Date != nil {
		o.Date = p.Date
	}
	if !p.LastModified.IsZero() {
		o.LastModified = r.Arena().Commit(http1.AppendDate(r.Arena().Scratch(), p.LastModified))
	}
	out := x.loc.Filters.Body(r, x)
	if x.mustAbort() {
		return request.ErrEvaluation
	}
	r.Out = out
	p.HeadersSent = true
	return x.stream.WriteHeader(&o)
}

// maxStreamBuffer caps the per-stream buffer derived from proxy_buffers, because a connection has many streams.
const maxStreamBuffer = 256 << 10

// configureStream applies the location's send settings to the stream.
func (x *http2Exchange) configureStream() {
	conf := x.loc.Conf
	x.stream.SendTimeout, x.stream.ChunkSize = conf.SendTimeout, int(conf.HTTP2ChunkSize)
	buffers := &conf.ProxySettings.Buffers
	x.stream.BufferSize = min(buffers.Number*int(buffers.Size), maxStreamBuffer)
	if r := &x.r; r.Response.Status < 300 && !r.Response.Close && !r.Body.ExpectContinue && !x.stream.ExtendedConnect && conf.LingeringClose != config.LingeringOff {
		x.stream.Linger = conf.LingeringTime // a rejected client stops sending by itself
	}
}

// bodyComplete reports whether the declared length has been written and no trailers follow.
func (x *http2Exchange) bodyComplete() bool {
	p := &x.r.Response
	return p.Length >= 0 && p.BodySent >= p.Length && !x.hasTrailers
}

// Write implements request.ResponseWriter.
func (x *http2Exchange) Write(p []byte) error {
	if x.r.Response.NoBody || len(p) == 0 {
		return nil
	}
	x.r.Response.BodySent += int64(len(p))
	return x.stream.Write(p, x.bodyComplete())
}

// Pause implements request.ResponseWriter.
func (x *http2Exchange) Pause(d time.Duration) error {
	if err := x.Flush(); err != nil {
		return err
	}
	if err := x.stream.Sleep(d); err != nil {
		x.clientGone = true
		return errClientGone
	}
	return nil
}

// TryWrite implements request.ResponseWriter.
func (x *http2Exchange) TryWrite(p []byte) (behind bool, err error) {
	if x.r.Response.NoBody || len(p) == 0 {
		return false, nil
	}
	x.r.Response.BodySent += int64(len(p))
	return x.stream.WriteOrBuffer(p, x.bodyComplete())
}

// TryFlush implements request.ResponseWriter.
func (x *http2Exchange) TryFlush() (rest bool, err error) { return false, x.stream.Flush() }

// Splice implements request.ResponseWriter. It moves nothing, because the body must be framed.
func (x *http2Exchange) Splice(*wire.Socket, int64, time.Duration) (res wire.SpliceResult) {
	return res
}

// Flush implements request.ResponseWriter.
func (x *http2Exchange) Flush() error {
	return x.stream.Flush()
}

// End implements request.ResponseWriter.
func (x *http2Exchange) End(trailers *request.Header) error {
	r := &x.r
	if r.Response.NoBody {
		r.Response.Completed = true
		return x.stream.Err()
	}
	if x.hasTrailers || trailers != nil {
		trailers = x.loc.Trailers.Append(r, trailers)
		r.Response.Trailers = trailers
	}
	err := x.stream.Finish(trailers == nil)
	if err == nil && trailers != nil {
		err = x.stream.WriteTrailers(trailers)
	}
	r.Response.Completed = err == nil
	return err
}

// WriteInterim implements request.ResponseWriter.
func (x *http2Exchange) WriteInterim(status int, h *request.Header) error {
	return x.stream.WriteInterim(status, h)
}

// SendFile implements request.ResponseWriter.
func (x *http2Exchange) SendFile(f *os.File, offset, n int64) error {
	if x.r.Response.NoBody || n == 0 {
		return nil
	}
	buf := x.c.front.outputBuffers.Get().(*[]byte) // the size of the largest frame
	defer x.c.front.outputBuffers.Put(buf)
	return request.CopyFile(x, f, offset, n, (*buf)[:outputBufferSize])
}

// Watch implements request.ResponseWriter.
func (x *http2Exchange) Watch(onClose func()) { x.stream.Watch(onClose) }

// Unwatch implements request.ResponseWriter.
func (x *http2Exchange) Unwatch() { x.stream.Unwatch() }

// Tunnel implements request.ResponseWriter. When an HTTP/1 upstream switches protocols, an extended CONNECT (RFC 8441) client gets
// a 200.
func (x *http2Exchange) Tunnel() (request.Tunnel, bool) {
	if !x.stream.ExtendedConnect {
		return nil, false
	}
	p := &x.r.Response
	p.Status, p.NoBody, p.Length = 200, false, -1
	x.loc.Filters.Header(&x.r)
	if p.Header != nil {
		p.Header.SkipName([]byte("Sec-WebSocket-Accept"))
	}
	x.configureStream()
	p.HeadersSent = true
	if err := x.stream.WriteHeader(&http2.HeaderOptions{Server: x.serverToken(), Date: x.c.front.clock.date()}); err != nil {
		return nil, false
	}
	if err := x.stream.Flush(); err != nil {
		return nil, false
	}
	x.gen.EnterTunnel()
	x.tunnel = true
	return &http2Tunnel{&x.stream}, true
}

// http2Tunnel is a stream that carries another protocol.
type http2Tunnel struct{ s *http2.ServerStream }

// ReadLoop implements request.Tunnel.
func (t *http2Tunnel) ReadLoop(handle func(p []byte) error, deadline func() (until int64)) error {
	for {
		p, err := t.s.ReadWithTimeout(time.Duration(deadline() - wire.Now()))
		switch {
		case err == nil:
			err = handle(p)
		case err == io.EOF:
			return nil
		case err == http2.ErrClientTimeout && deadline() > wire.Now():
			continue
		}
		if err != nil {
			return err
		}
	}
}

// Write implements request.Tunnel.
func (t *http2Tunnel) Write(p []byte) (int, error) {
	if err := t.s.Write(p, false); err != nil {
		return 0, err
	}
	return len(p), t.s.Flush()
}

// Interrupt implements request.Tunnel.
func (t *http2Tunnel) Interrupt() { t.s.CancelRead() }
