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

// inputSize is the buffer that requests are read into; a head that needs more
// grows it up to what large_client_header_buffers allows.
const inputSize = 8 << 10

// http1Exchange is everything that a request of HTTP/1 needs while it is in work.
// Idle connections have none.
type http1Exchange struct {
	exchange

	in       []byte
	pos, end int // received and not yet consumed
	body     http1.Decoder

	out     []byte  // held back for the client
	pooled  *[]byte // where it lies; nil until the reply begins
	chunked bool
	keep    bool  // the connection stays open after the reply
	behind  bool  // the input came together with the request before
	began   int64 // of a head that has not come whole

	slow      bool // the client did not accept all of the last non-blocking write
	stalled   bool // the client has taken nothing for send_timeout
	cancelled bool // the body's reading was interrupted
}

func newHTTP1Exchange() *http1Exchange { return &http1Exchange{in: make([]byte, inputSize)} }

// OverwriteUnkept is for tests: it sets Overwriting in the arenas of all
// requests. It must be called before the first configuration is served.
func (f *Front) OverwriteUnkept() {
	f.http1Exchanges.New = func() any {
		x := newHTTP1Exchange()
		x.r.Arena().Overwriting = true
		return x
	}
	f.http2Exchanges.New = func() any {
		x := newHTTP2Exchange()
		x.r.Arena().Overwriting = true
		return x
	}
}

// begin makes it ready for the next request of a connection.
func (x *http1Exchange) begin(c *conn, g *site.Generation) {
	x.chunked, x.keep, x.slow, x.stalled = false, false, false, false
	c.requests++
	x.exchange.begin(c, g)
	x.r.Out = x
	x.r.Pipelined = x.behind
}

// room returns the free part of the input while a head is read, grown up to a
// limit; nil when that is reached.
func (x *http1Exchange) room(limit int) []byte {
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

// advance drops what the last request used up; what came behind it moves to
// the front.
func (x *http1Exchange) advance() {
	x.end = copy(x.in, x.in[x.pos:x.end])
	x.pos = 0
	x.behind = x.end > 0
}

// Next implements request.BodySource on the connection.
func (x *http1Exchange) Next() ([]byte, error) {
	for {
		if x.body.Done() {
			return nil, io.EOF
		}
		if x.pos < x.end {
			piece, used, err := x.body.Next(x.in[x.pos:x.end])
			x.pos += used
			x.r.Body.Framed += int64(used - len(piece))
			if err != nil {
				return nil, refusal(400, "client sent an invalid body ("+err.Error()+")")
			}
			if len(piece) > 0 {
				return piece, x.checkSize(len(piece))
			}
			if used > 0 {
				continue
			}
		}
		if err := x.receive(); err != nil {
			return nil, err
		}
	}
}

// receive reads more of the body; it is never called inside a Serve callback.
func (x *http1Exchange) receive() error {
	r := &x.r
	if r.Body.Expect {
		r.Body.Expect = false
		if err := x.Interim(100, nil); err != nil {
			return refusal(499, "client closed connection")
		}
	}
	room := x.bodyRoom()
	x.c.ReadWithin(wire.Now(), x.loc.Conf.ClientBodyTimeout)
	n, err := x.c.Read(room)
	x.end += n
	switch {
	case n > 0:
		return nil
	case err == wire.ErrTimeout:
		x.cutOff = true
		x.timedOut()
		return refusal(408, "client timed out (110: Connection timed out)")
	case err == wire.ErrInterrupted: // by Cancel: the client waits for its answer
		return refusal(400, "body given up")
	}
	x.cutOff = true
	return refusal(400, "client prematurely closed connection")
}

// bodyRoom returns the free part of the input behind the head, which is still
// being read from.
func (x *http1Exchange) bodyRoom() []byte {
	const least = inputSize / 4
	if start := len(x.r.Head.Buf); len(x.in)-x.end < least { // what has been consumed makes room
		x.end = start + copy(x.in[start:], x.in[x.pos:x.end])
		x.pos = start
	}
	if len(x.in)-x.end < least { // the head alone fills the buffer
		larger := make([]byte, len(x.in)+inputSize)
		copy(larger, x.in[:x.end])
		x.in = larger
	}
	return x.in[x.end:]
}

// Whole implements request.BodySource.
func (x *http1Exchange) Whole() ([]byte, bool) {
	if x.r.Body.Framing == request.FramingChunked {
		return x.wholeChunked()
	}
	if x.r.Body.Framing != request.FramingLength || x.body.Left() > int64(x.end-x.pos) {
		return nil, false
	}
	n := int(x.body.Left())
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
	var trailers request.Head
	var body []byte
	d.Reset(request.FramingChunked, -1, &trailers, &x.address.Default.Limits)
	for !d.Done() {
		piece, used, err := d.Next(in)
		if err != nil || used == 0 {
			return nil, false
		}
		body, in = append(body, piece...), in[used:]
	}
	if limit := x.loc.Conf.ClientMaxBodySize; len(trailers.Fields) > 0 || limit > 0 && int64(len(body)) > limit {
		return nil, false
	}
	used := x.end - x.pos - len(in)
	x.pos += used
	r.Body.Framed = int64(used - len(body))
	x.body.Reset(request.FramingNone, 0, &r.Body.Trailers, &x.address.Default.Limits)
	return body, true
}

// Cancel implements request.BodySource.
func (x *http1Exchange) Cancel() {
	x.cancelled = true
	x.c.Interrupt()
}

// uncancel forgets a Cancel, which would end every later wait of the
// connection as well: the body may have been read whole before it.
func (x *http1Exchange) uncancel() {
	if x.cancelled {
		x.cancelled = false
		x.c.ClearInterrupt()
	}
}

// drain reads what the handlers left of the body, so that the next request
// can be found behind it; false when that is not worth it.
func (x *http1Exchange) drain() bool {
	if x.body.Done() {
		return true
	}
	if x.r.Body.Expect { // the client waits for leave to send it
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
		if x.c.inside || wire.Now() >= until || x.receive() != nil {
			return false
		}
	}
	return true
}

// lingering returns the settings by which the client's rest is read before the
// connection is closed; nil: it can be closed at once.
func (x *http1Exchange) lingering() *site.Location {
	if x.loc == nil || x.r.Reply.Broken || x.loc.Conf.LingeringClose == config.LingeringOff {
		return nil
	}
	if x.loc.Conf.LingeringClose == config.LingeringAlways || x.refused || !x.body.Done() || x.pos < x.end {
		return x.loc
	}
	return nil
}
