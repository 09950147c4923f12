package httpserver

import (
	"errors"
	"io"
	"os"
	"runtime/debug"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/wire"
)

// clientStream is the transport of one HTTP/2 or HTTP/3 request. The methods are documented on http2.ServerStream.
type clientStream interface {
	ReadWithTimeout(timeout time.Duration) ([]byte, error)
	ReadBufferedBody() ([]byte, bool)
	CancelRead()
	Abort()

	WriteInterim(status int, h *request.Header) error
	WriteHeader(o *multiplex.ResponseHeaderOptions) error
	Write(p []byte, end bool) error
	WriteOrBuffer(p []byte, end bool) (slow bool, err error)
	Flush() error
	TryFlush() (pending bool, err error)
	Finish(end bool) error
	WriteTrailers(h *request.Header) error

	WatchClose(onClose func())
	UnwatchClose()
	Sleep(d time.Duration) error
	ReleaseConnLimits()
	BytesSent() int64
	Err() error

	// configure applies the location's HTTP/2- or HTTP/3-specific settings to the stream before the response header is
	// written.
	configure(conf *config.Location, r *request.Request)
}

// streamExchange is the state of an active HTTP/2 or HTTP/3 request.
type streamExchange struct {
	exchange
	stream clientStream
	state  *multiplex.Stream // the part of x.stream that is common to HTTP/2 and HTTP/3

	headerOptions multiplex.ResponseHeaderOptions // kept here because a local variable would escape to the heap
	hasTrailers   bool                            // trailers may follow the body
	tunnel        streamTunnel                    // valid if isTunnel is set
}

// newStreamExchange returns an exchange that is permanently tied to stream.
func newStreamExchange(stream clientStream, state *multiplex.Stream) *streamExchange {
	x := &streamExchange{stream: stream, state: state}
	state.Request = &x.r
	state.UserData = x
	return x
}

func (x *streamExchange) begin(c *conn, info *client.ConnInfo, g *site.Generation) {
	x.exchange.begin(c, info, g)
	x.r.Out = x
	x.r.Body.Source = x
	x.hasTrailers = false
}

// serve runs one request through the phases and logs it.
func (x *streamExchange) serve() {
	defer x.recoverPanic()
	x.c.front.pacer.Checkpoint()
	x.c.requestCounters().total.Add(1)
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
func (x *streamExchange) validateRequest() *request.Error {
	switch {
	case x.state.MalformedReason != "":
		return clientError(400, x.state.MalformedReason)
	case x.state.HeadersTooLarge:
		return clientError(494, "client sent too large request while reading client request headers")
	}
	if r := &x.r; r.MethodID == request.MethodOptions && string(r.Header.Bytes(r.Target)) == "*" {
		return clientError(400, "client sent invalid :path header: \"*\"") // "OPTIONS *" is unsupported, as in HTTP/1
	}
	return http1.CheckRequest(&x.r)
}

// finish logs the request and releases its generation.
func (x *streamExchange) finish() {
	r := &x.r
	switch err := x.stream.Err(); {
	case x.isTunnel:
		endsCleanly := !r.Response.Aborted && !x.tunnel.resetsAtEnd
		x.state.Canceled = true          // the equivalent of a TCP RST (RFC 8441, 5; RFC 9220, 3)
		_ = x.stream.Finish(endsCleanly) // fails only if the client is gone
	case err == nil:
	case errors.Is(err, multiplex.ErrClientTimeout):
		x.logSendTimeout()
	case x.clientGoneWhileThrottled:
		r.LogClientError(errClientGone.Error())
	case r.Response.Aborted && x.isSendingBody() && err != multiplex.ErrCancelled:
		r.LogClientError(msgClientGoneWhileSending)
	}
	if r.Response.CancelledByUpstream {
		x.state.Canceled = true
	}
	r.Response.BytesSent = x.stream.BytesSent()
	if x.loc != nil && x.loc.Conf.PostAction != "" {
		_ = x.stream.Flush() // send the response before post_action and logging run; fails only if the client is gone
	}
	if x.hasPostAction() {
		x.runPostAction()
	}
	x.logRequest()
	r.Body.Release()
	x.release()
}

// recoverPanic logs a panic and ends only this request.
func (x *streamExchange) recoverPanic() {
	if panicValue := recover(); panicValue != nil {
		x.c.front.log.Logf(errorlog.Alert, x.c.Number, "panic serving request: %v\n%s", panicValue, debug.Stack())
		x.markInactive()
		x.release()
	}
}

// Next implements request.BodySource.
func (x *streamExchange) Next() ([]byte, error) {
	if x.r.Body.ExpectContinue {
		x.r.Body.ExpectContinue = false
		if err := x.WriteInterim(100, nil); err != nil {
			return nil, clientError(499, "client closed connection")
		}
	}
	var p []byte
	var err error
	x.readBodyWithinTimeout(func(timeout time.Duration) bool {
		p, err = x.stream.ReadWithTimeout(timeout)
		return err == multiplex.ErrClientTimeout
	})
	switch {
	case err == nil:
		return p, x.checkBodySize(len(p))
	case err == io.EOF:
		return nil, err
	case err == multiplex.ErrClientTimeout:
		x.requestTruncated = true
		return nil, clientError(408, "client timed out (110: Connection timed out)")
	case err == multiplex.ErrCancelled: // canceled by weir; the client still expects a response
		return nil, clientError(400, "reading of the request body was canceled")
	}
	if bad, ok := errors.AsType[multiplex.ProtocolError](err); ok {
		return nil, clientError(400, bad.Violation())
	}
	x.requestTruncated = true
	return nil, clientError(400, "client prematurely closed stream")
}

// ReadIfComplete implements request.BodySource.
func (x *streamExchange) ReadIfComplete() ([]byte, bool) {
	if x.r.Body.Framing != request.FramingLength {
		return nil, false
	}
	return x.stream.ReadBufferedBody()
}

// Cancel implements request.BodySource.
func (x *streamExchange) Cancel() { x.stream.CancelRead() }

// Abort implements request.Aborter.
func (x *streamExchange) Abort() { x.stream.Abort() }

// BeginBuffering implements request.BufferingSource. quic-go sizes the windows of HTTP/3 by itself.
func (x *streamExchange) BeginBuffering() {
	if s, ok := x.stream.(request.BufferingSource); ok {
		s.BeginBuffering()
	}
}

// EndBuffering implements request.BufferingSource.
func (x *streamExchange) EndBuffering() {
	if s, ok := x.stream.(request.BufferingSource); ok {
		s.EndBuffering()
	}
}

func (x *streamExchange) WriteHeader() error {
	x.finalizeHeader()
	r := &x.r
	p := &r.Response
	if x.state.ExtendedConnect && p.Status >= 200 && p.Status < 300 {
		// Send a 502: an extended CONNECT client would take a 2xx for a successful protocol switch.
		p.Status = 502
		p.ReasonPhrase = nil
	}
	x.configureStream()
	x.hasTrailers = !p.NoBody && (p.ExpectsTrailers || x.loc.Trailers.AppliesTo(p.Status))
	o := &x.headerOptions
	*o = multiplex.ResponseHeaderOptions{
		Server: x.serverToken(), Date: x.dateHeader(),
		EndStream: p.NoBody || (p.Length == 0 && !x.hasTrailers),
	}
	if !p.LastModified.IsZero() {
		o.LastModified = r.Arena().CommitScratch(http1.AppendDate(r.Arena().Scratch(), p.LastModified))
	}
	out := x.loc.Filters.WrapBodyWriter(r, x)
	if x.mustAbortOnVariableError() {
		return request.ErrEvaluation
	}
	r.Out = out
	p.HeadersSent = true
	x.prepareForLongDownload()
	return x.stream.WriteHeader(o)
}

// configureStream applies send_timeout and the location's HTTP/2- or HTTP/3-specific settings to the stream.
func (x *streamExchange) configureStream() {
	x.state.SendTimeout = x.loc.Conf.SendTimeout
	x.stream.configure(x.loc.Conf, &x.r)
}

// bodyComplete reports whether the declared length has been written and no trailers follow.
func (x *streamExchange) bodyComplete() bool {
	p := &x.r.Response
	return p.Length >= 0 && p.BodyBytesSent >= p.Length && !x.hasTrailers
}

func (x *streamExchange) Write(p []byte) error {
	if x.r.Response.NoBody || len(p) == 0 {
		return nil
	}
	x.r.Response.BodyBytesSent += int64(len(p))
	return x.stream.Write(p, x.bodyComplete())
}

func (x *streamExchange) Pause(d time.Duration) error {
	if err := x.Flush(); err != nil {
		return err
	}
	if err := x.stream.Sleep(d); err != nil {
		x.clientGoneWhileThrottled = true
		return errClientGone
	}
	return nil
}

func (x *streamExchange) TryWrite(p []byte) (behind bool, err error) {
	if x.r.Response.NoBody || len(p) == 0 {
		return false, nil
	}
	x.r.Response.BodyBytesSent += int64(len(p))
	return x.stream.WriteOrBuffer(p, x.bodyComplete())
}

func (x *streamExchange) TryFlush() (rest bool, err error) { return x.stream.TryFlush() }

// Splice implements request.ResponseWriter. It moves nothing, because the body must be framed.
func (x *streamExchange) Splice(*wire.Socket, int64, time.Duration) (res wire.SpliceResult) {
	return res
}

func (x *streamExchange) Flush() error { return x.stream.Flush() }

func (x *streamExchange) End(trailers *request.Header) error {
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

func (x *streamExchange) WriteInterim(status int, h *request.Header) error {
	return x.stream.WriteInterim(status, h)
}

func (x *streamExchange) SendFile(f *os.File, offset, n int64) error {
	if x.r.Response.NoBody || n == 0 {
		return nil
	}
	buf := x.c.front.outputBufferPool.Get().(*[]byte) // borrow an HTTP/1 output buffer, which holds one full-size frame
	defer x.c.front.outputBufferPool.Put(buf)
	return request.CopyFile(x, f, offset, n, (*buf)[:outputBufferSize])
}

func (x *streamExchange) Watch(onClose func()) { x.stream.WatchClose(onClose) }

func (x *streamExchange) Unwatch() { x.stream.UnwatchClose() }
