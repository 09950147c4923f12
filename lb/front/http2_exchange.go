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

// http2Exchange is everything that a request of HTTP/2 needs while it is in work.
type http2Exchange struct {
	exchange
	stream http2.ServerStream

	trailing bool // add_trailer has something for the reply
}

func newHTTP2Exchange() *http2Exchange {
	x := &http2Exchange{}
	x.stream.Request, x.stream.Job = &x.r, x
	return x
}

// begin makes it ready for a request of the connection.
func (x *http2Exchange) begin(c *conn, g *site.Generation) {
	x.exchange.begin(c, g)
	x.r.Out = x
	x.r.Body.Source = x
	x.trailing = false
}

// serve takes one request through the chain and to the log.
func (x *http2Exchange) serve() {
	defer x.survive()
	x.c.front.requests.Add(1)
	x.count()
	if bad := x.check(); bad != nil {
		x.refuse(bad)
	} else {
		x.handle()
	}
	if x.r.LimitConns != zone.Unasked {
		x.stream.LeavePlaces()
	}
	x.uncount()
	x.finish()
}

// check looks at the head as a whole, by the rules of HTTP/1.
func (x *http2Exchange) check() *request.Error {
	switch {
	case x.stream.Malformed != "":
		return refusal(400, x.stream.Malformed)
	case x.stream.TooLarge:
		return refusal(494, "client sent too large request while reading client request headers")
	}
	if r := &x.r; r.Verb == request.VerbOptions && string(r.Head.Bytes(r.Target)) == "*" {
		return refusal(400, "client sent invalid :path header: \"*\"") // as over HTTP/1, weir does not answer for all of itself
	}
	return http1.CheckRequest(&x.r)
}

// finish writes the log and lets the generation go.
func (x *http2Exchange) finish() {
	r := &x.r
	switch {
	case x.tunnel:
		_ = x.stream.Finish(true) // a client that has gone needs no end
	case errors.Is(x.stream.Err(), http2.ErrStalled):
		r.LogError(errorlog.Info, stalledReply)
	case x.left:
		r.LogError(errorlog.Info, errLeft.Error())
	}
	if r.Reply.Cancelled {
		x.stream.BreakCode = http2.Cancel
	}
	r.Reply.Sent = x.stream.Sent()
	if x.loc != nil && x.loc.Conf.PostAction != "" {
		_ = x.stream.Flush() // else the reply leaves behind the log; a client that has gone needs none
	}
	x.postAction()
	x.log()
	r.Body.Release()
	x.leave()
}

// survive keeps a fault in weir itself from ending more than the request that
// met it.
func (x *http2Exchange) survive() {
	if fault := recover(); fault != nil {
		x.c.front.log.Logf(errorlog.Alert, x.c.Number, "request given up after a fault in weir: %v\n%s", fault, debug.Stack())
		x.uncount()
		x.leave()
	}
}

// Next implements request.BodySource.
func (x *http2Exchange) Next() ([]byte, error) {
	if x.r.Body.Expect {
		x.r.Body.Expect = false
		if err := x.Interim(100, nil); err != nil {
			return nil, refusal(499, "client closed connection")
		}
	}
	x.stream.BodyTimeout = x.loc.Conf.ClientBodyTimeout
	p, err := x.stream.Read()
	switch {
	case err == nil:
		return p, x.checkSize(len(p))
	case err == io.EOF:
		return nil, err
	case err == http2.ErrStalled:
		x.cutOff = true
		return nil, refusal(408, "client timed out (110: Connection timed out)")
	case err == http2.ErrCancelled: // by ourselves: the client waits for its answer
		return nil, refusal(400, "body given up")
	}
	if bad, ok := errors.AsType[*http2.StreamError](err); ok {
		return nil, refusal(400, bad.Reason)
	}
	x.cutOff = true
	return nil, refusal(400, "client prematurely closed stream")
}

// Whole implements request.BodySource.
func (x *http2Exchange) Whole() ([]byte, bool) {
	if x.r.Body.Framing != request.FramingLength {
		return nil, false
	}
	return x.stream.ReadWhole()
}

// Cancel implements request.BodySource.
func (x *http2Exchange) Cancel() { x.stream.CancelRead() }

// Begin implements request.Out.
func (x *http2Exchange) Begin() error {
	x.finalize()
	r := &x.r
	p := &r.Reply
	if x.stream.Connect && p.Status >= 200 && p.Status < 300 {
		// To the client this would mean that the other protocol is spoken now.
		p.Status, p.Reason = 502, nil
	}
	x.tune()
	x.trailing = !p.NoBody && x.loc.Trailers.Any(p.Status)
	o := http2.HeadOptions{
		Server: x.serverToken(), Date: x.c.front.clock.date(),
		End: p.NoBody || p.Length == 0 && !x.trailing,
	}
	if p.Date != nil {
		o.Date = p.Date
	}
	if !p.LastModified.IsZero() {
		o.LastModified = r.Arena().Keep(http1.AppendDate(r.Arena().Take(), p.LastModified))
	}
	out := x.loc.Filters.Body(r, x)
	if x.mustAbort() {
		return request.ErrEvaluation
	}
	r.Out = out
	p.HeadSent = true
	return x.stream.WriteHead(&o)
}

// mostHeld bounds what proxy_buffers may make a stream keep for its client: a
// connection has many.
const mostHeld = 256 << 10

// tune tells the stream what the location says of sending.
func (x *http2Exchange) tune() {
	conf := x.loc.Conf
	x.stream.SendTimeout, x.stream.Chunk = conf.SendTimeout, int(conf.HTTP2ChunkSize)
	buffers := &conf.ProxySettings.Buffers
	x.stream.Hold = min(buffers.Number*int(buffers.Size), mostHeld)
	if r := &x.r; r.Reply.Status < 300 && !r.Reply.Close && !r.Body.Expect && !x.stream.Connect && conf.LingeringClose != config.LingeringOff {
		x.stream.Linger = conf.LingeringTime // who is refused stops by itself
	}
}

// last tells whether the body is complete with what was made of it.
func (x *http2Exchange) last() bool {
	p := &x.r.Reply
	return p.Length >= 0 && p.BodySent >= p.Length && !x.trailing
}

// Write implements request.Out.
func (x *http2Exchange) Write(p []byte) error {
	if x.r.Reply.NoBody || len(p) == 0 {
		return nil
	}
	x.r.Reply.BodySent += int64(len(p))
	return x.stream.Write(p, x.last())
}

// Pause implements request.Out.
func (x *http2Exchange) Pause(d time.Duration) error {
	if err := x.Flush(); err != nil {
		return err
	}
	if err := x.stream.Pause(d); err != nil {
		x.left = true
		return errLeft
	}
	return nil
}

// Offer implements request.Out.
func (x *http2Exchange) Offer(p []byte) (behind bool, err error) {
	if x.r.Reply.NoBody || len(p) == 0 {
		return false, nil
	}
	x.r.Reply.BodySent += int64(len(p))
	return x.stream.Offer(p, x.last())
}

// Push implements request.Out.
func (x *http2Exchange) Push() (rest bool, err error) { return false, x.stream.Flush() }

// Splice implements request.Out: bodies go in frames, which are made here.
func (x *http2Exchange) Splice(*wire.Socket, int64, time.Duration) (done wire.Splicing) { return done }

// Flush implements request.Out.
func (x *http2Exchange) Flush() error {
	return x.stream.Flush()
}

// End implements request.Out.
func (x *http2Exchange) End(trailers *request.Head) error {
	r := &x.r
	if r.Reply.NoBody {
		r.Reply.Completed = true
		return x.stream.Err()
	}
	if x.trailing || trailers != nil {
		trailers = x.loc.Trailers.Append(r, trailers)
		r.Reply.Trailers = trailers
	}
	err := x.stream.Finish(trailers == nil)
	if err == nil && trailers != nil {
		err = x.stream.WriteTrailers(trailers)
	}
	r.Reply.Completed = err == nil
	return err
}

// Interim implements request.Out.
func (x *http2Exchange) Interim(status int, h *request.Head) error {
	return x.stream.WriteInterim(status, h)
}

// SendFile implements request.Out.
func (x *http2Exchange) SendFile(f *os.File, offset, n int64) error {
	if x.r.Reply.NoBody || n == 0 {
		return nil
	}
	buf := x.c.front.outputs.Get().(*[]byte) // as large as the largest frame
	defer x.c.front.outputs.Put(buf)
	return request.CopyFile(x, f, offset, n, (*buf)[:outputSize])
}

// Watch implements request.Out.
func (x *http2Exchange) Watch(gone func()) { x.stream.Watch(gone) }

// Unwatch implements request.Out.
func (x *http2Exchange) Unwatch() { x.stream.Unwatch() }

// Tunnel implements request.Out: an upstream of HTTP/1 has switched protocols,
// which a client that asked by extended CONNECT (RFC 8441) is told by 200.
func (x *http2Exchange) Tunnel() (request.Tunnel, bool) {
	if !x.stream.Connect {
		return nil, false
	}
	p := &x.r.Reply
	p.Status, p.NoBody, p.Length = 200, false, -1
	x.loc.Filters.Head(&x.r)
	if p.Head != nil {
		p.Head.SkipName([]byte("Sec-WebSocket-Accept"))
	}
	x.tune()
	p.HeadSent = true
	if err := x.stream.WriteHead(&http2.HeadOptions{Server: x.serverToken(), Date: x.c.front.clock.date()}); err != nil {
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

// Each implements request.Tunnel.
func (t *http2Tunnel) Each(take func(p []byte) error, alive func() (until int64)) error {
	for {
		p, err := t.s.ReadWithin(time.Duration(alive() - wire.Now()))
		switch {
		case err == nil:
			err = take(p)
		case err == io.EOF:
			return nil
		case err == http2.ErrStalled && alive() > wire.Now():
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
