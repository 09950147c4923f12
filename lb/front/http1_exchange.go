package front

import (
	"bytes"
	"io"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/wire"
)

// inputBufferSize is the initial size of the request buffer. A larger header grows it up to the limit of
// large_client_header_buffers.
const inputBufferSize = 8 << 10

// http1Exchange is the state of an active HTTP/1 request. Idle connections have none.
type http1Exchange struct {
	exchange

	in       []byte
	pos, end int // in[pos:end] is received but not yet consumed
	body     http1.Decoder

	out         []byte  // buffered output
	outBuf      *[]byte // pooled backing array of out; nil until the response starts
	chunked     bool
	keepalive   bool  // the connection stays open after the response
	pipelined   bool  // the input arrived with the previous request
	headerStart int64 // when an incomplete header started arriving

	slow         bool // the client did not accept all of the last non-blocking write
	sendTimedOut bool // send_timeout expired
	cancelled    bool // reading the body was interrupted
}

func newHTTP1Exchange() *http1Exchange { return &http1Exchange{in: make([]byte, inputBufferSize)} }

// EnableArenaPoisoning sets Overwriting in all request arenas, for tests. It must be called before the first
// configuration is served.
func (f *Front) EnableArenaPoisoning() {
	f.http1Exchanges.New = func() any {
		x := newHTTP1Exchange()
		x.r.Arena().Poison = true
		return x
	}
	f.http2Exchanges.New = func() any {
		x := newHTTP2Exchange()
		x.r.Arena().Poison = true
		return x
	}
}

// begin prepares x for the next request on c.
func (x *http1Exchange) begin(c *conn, g *site.Generation) {
	x.chunked, x.keepalive, x.slow, x.sendTimedOut = false, false, false, false
	c.requests++
	x.exchange.begin(c, g)
	x.r.Out = x
	x.r.Pipelined = x.pipelined
}

// headerReadSpace returns the free part of the input buffer, growing it up to limit. It returns nil if the buffer is
// full at that limit.
func (x *http1Exchange) headerReadSpace(limit int) []byte {
	if x.end == len(x.in) {
		if len(x.in) >= limit {
			return nil
		}
		larger := make([]byte, min(2*len(x.in), limit))
		copy(larger, x.in)
		x.in = larger
	}
	return x.in[x.end:]
}

// compactInput drops the previous request and moves any pipelined data to the front of the buffer.
func (x *http1Exchange) compactInput() {
	x.end = copy(x.in, x.in[x.pos:x.end])
	x.pos = 0
	x.pipelined = x.end > 0
}

// Next implements request.BodySource by reading from the connection.
func (x *http1Exchange) Next() ([]byte, error) {
	for {
		if x.body.Done() {
			return nil, io.EOF
		}
		if x.pos < x.end {
			chunk, used, err := x.body.Next(x.in[x.pos:x.end])
			x.pos += used
			x.r.Body.FramingBytes += int64(used - len(chunk))
			if err != nil {
				return nil, clientError(400, "client sent an invalid body ("+err.Error()+")")
			}
			if len(chunk) > 0 {
				return chunk, x.checkBodySize(len(chunk))
			}
			if used > 0 {
				continue
			}
		}
		if err := x.readMoreBody(); err != nil {
			return nil, err
		}
	}
}

// readMoreBody reads more of the body. It is never called inside a Serve callback.
func (x *http1Exchange) readMoreBody() error {
	r := &x.r
	if r.Body.ExpectContinue {
		r.Body.ExpectContinue = false
		if err := x.WriteInterim(100, nil); err != nil {
			return clientError(499, "client closed connection")
		}
	}
	space := x.bodyReadSpace()
	x.c.SetReadTimeout(wire.Now(), x.loc.Conf.ClientBodyTimeout)
	n, err := x.c.Read(space)
	x.end += n
	switch {
	case n > 0:
		return nil
	case err == wire.ErrTimeout:
		x.requestTruncated = true
		x.markTimedOut()
		return clientError(408, "client timed out (110: Connection timed out)")
	case err == wire.ErrInterrupted: // by Cancel; the client still expects a response
		return clientError(400, "body given up")
	}
	x.requestTruncated = true
	return clientError(400, "client prematurely closed connection")
}

// bodyReadSpace returns free input space without overwriting the header, which is still in use.
func (x *http1Exchange) bodyReadSpace() []byte {
	const minFree = inputBufferSize / 4
	if start := len(x.r.Header.Buf); len(x.in)-x.end < minFree { // reclaim consumed space
		x.end = start + copy(x.in[start:], x.in[x.pos:x.end])
		x.pos = start
	}
	if len(x.in)-x.end < minFree { // the header alone fills the buffer
		larger := make([]byte, len(x.in)+inputBufferSize)
		copy(larger, x.in[:x.end])
		x.in = larger
	}
	return x.in[x.end:]
}

// ReadIfComplete implements request.BodySource.
func (x *http1Exchange) ReadIfComplete() ([]byte, bool) {
	if x.r.Body.Framing == request.FramingChunked {
		return x.wholeChunked()
	}
	if x.r.Body.Framing != request.FramingLength || x.body.Remaining() > int64(x.end-x.pos) {
		return nil, false
	}
	n := int(x.body.Remaining())
	p := x.in[x.pos : x.pos+n : x.pos+n]
	x.pos += n
	x.body.Advance(int64(n))
	return p, true
}

// wholeChunked is Whole for a chunked body. It consumes nothing unless the body is complete,
// valid, within the size limit and without trailers; Next handles the other cases.
func (x *http1Exchange) wholeChunked() ([]byte, bool) {
	r, in := &x.r, x.in[x.pos:x.end]
	if !bytes.Contains(in, []byte("0\r\n\r\n")) {
		return nil, false
	}
	var d http1.Decoder
	var trailers request.Header
	var body []byte
	d.Reset(request.FramingChunked, -1, &trailers, &x.address.Default.Limits)
	for !d.Done() {
		chunk, used, err := d.Next(in)
		if err != nil || used == 0 {
			return nil, false
		}
		body, in = append(body, chunk...), in[used:]
	}
	if limit := x.loc.Conf.ClientMaxBodySize; len(trailers.Fields) > 0 || limit > 0 && int64(len(body)) > limit {
		return nil, false
	}
	used := x.end - x.pos - len(in)
	x.pos += used
	r.Body.FramingBytes = int64(used - len(body))
	x.body.Reset(request.FramingNone, 0, &r.Body.Trailers, &x.address.Default.Limits)
	return body, true
}

// Cancel implements request.BodySource.
func (x *http1Exchange) Cancel() {
	x.cancelled = true
	x.c.Interrupt()
}

// clearCancel undoes Cancel. If the body had already been read, the interrupt would otherwise fail every later read on
// the connection.
func (x *http1Exchange) clearCancel() {
	if x.cancelled {
		x.cancelled = false
		x.c.ClearInterrupt()
	}
}

// discardBody reads the rest of the request body so that the connection can be reused. It returns false if that fails
// or is not worthwhile.
func (x *http1Exchange) discardBody() bool {
	if x.body.Done() {
		return true
	}
	if x.r.Body.ExpectContinue { // the client is waiting for 100 Continue
		return false
	}
	now := wire.Now()
	until := now + int64(x.loc.Conf.LingeringTime)
	for !x.body.Done() {
		if x.pos < x.end {
			_, used, err := x.body.Next(x.in[x.pos:x.end])
			if err != nil {
				return false
			}
			x.pos += used
			if used > 0 {
				continue
			}
		}
		if x.c.inCallback || wire.Now() >= until || x.readMoreBody() != nil {
			return false
		}
	}
	return true
}

// lingerLocation returns the location whose settings control a lingering close, or nil if the connection can be closed
// immediately.
func (x *http1Exchange) lingerLocation() *site.Location {
	if x.loc == nil || x.r.Response.Aborted || x.loc.Conf.LingeringClose == config.LingeringOff {
		return nil
	}
	if x.loc.Conf.LingeringClose == config.LingeringAlways || x.malformed || !x.body.Done() || x.pos < x.end {
		return x.loc
	}
	return nil
}
