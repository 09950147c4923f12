package proxy

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
)

// overHTTP1 is the protocol of HTTP/1.0 and 1.1.
type overHTTP1 struct{ ownConnection }

// send writes the request and waits for the first bytes of the reply: for a small
// one by a RoundTrip, else while another goroutine writes the body.
func (overHTTP1) send(x *fetch) *failure {
	c := x.conn
	c.WriteWithin(x.h.SendTimeout)
	c.OnPause(x.Now, x.watchAfter(), x.onPause)
	whole := x.body.whole()
	x.sent = true
	if x.r.Version == request.HTTP20 && x.h.limitRate == nil {
		c.AllowAhead() // a long reply will pass through memory
	}
	if x.body.small() {
		x.doing = readingHeader
		x.out = append(x.out, whole...)
		x.attemptNow().Sent = int64(len(x.out))
		c.ReadWithin(x.Now, x.h.ReadTimeout)
		if err := c.RoundTrip(x.out); err != nil {
			return x.waitFailed(err)
		}
		return nil
	}
	x.doing = sending
	x.attemptNow().Sent = int64(len(x.out))
	c.Begin()
	if _, err := c.Write(x.out); err != nil {
		return x.waitFailed(err)
	}
	c.ReadWithin(x.Now, 0) // the time to answer begins when the body has gone, see uploading
	x.body.start(&bodyOverHTTP1{Conn: c, chunked: x.body.chunked()}, 0)
	if err := c.Fill(); err != nil {
		return x.waitFailed(err)
	}
	return nil
}

// smallBody is the size up to which a body leaves in one write with its head.
const smallBody = 64 << 10

// small tells whether the body leaves in one write with its head.
func (b *body) small() bool {
	whole := b.whole()
	return b.none() || whole != nil && len(whole) <= smallBody
}

func (overHTTP1) readHead(x *fetch) *failure {
	for {
		buf := x.conn.Buffered()
		x.r.Upstream.Reset(buf)
		n, bad := http1.ParseReply(&x.r.Upstream, &x.line, buf, &x.h.limits)
		if bad != nil {
			return x.invalid(bad)
		}
		if n > 0 {
			// The log may ask for the head long after the buffer went on.
			x.r.Upstream.Buf = x.r.Arena().Copy(buf[:n])
			x.conn.Consume(n)
			x.attemptNow().Received += int64(n)
			return nil
		}
		err := x.conn.Fill()
		short := errors.Is(err, io.ErrShortBuffer)
		switch {
		case short && len(buf) < x.h.limits.TotalSize:
			x.conn.Widen(x.h.limits.TotalSize)
		case short:
			return x.invalid(&request.Error{Reason: "upstream sent too big header"})
		case err != nil:
			return x.waitFailed(err)
		}
	}
}

func (overHTTP1) frame(x *fetch) *failure {
	if x.line.Status == 101 {
		x.reusing = false
		return x.checkUpgrade()
	}
	f, length, keep, bad := http1.ReplyFraming(x.verb(), &x.line, &x.r.Upstream)
	if bad != nil {
		return x.invalid(bad)
	}
	if x.reusing = keep && (!x.h.plainOld || x.asksToKeep()); x.r.Upstream.Has(request.FieldKeepAlive) {
		x.conn.Patience = patienceOf(&x.r.Upstream)
	}
	x.decoder.Reset(f, length, &x.r.Trailers, &x.h.limits)
	r := x.r
	r.Reply.Length = length
	r.Reply.NoBody = f == request.FramingNone && length > 0 || r.Verb == request.VerbHead
	if f == request.FramingNone && length < 0 && r.Verb != request.VerbHead {
		r.Reply.NoBody = x.line.Status == 204 || x.line.Status == 304
	}
	return nil
}

// asksToKeep tells whether a request of HTTP/1.0 says that its connection is to
// be kept. Where it does not, the peer closes it, whatever its reply says.
func (x *fetch) asksToKeep() bool {
	for i := range x.h.set {
		if f := &x.h.set[i]; request.Known([]byte(f.name)) == request.FieldConnection {
			return request.EqualFold(f.value.Value(x.r), []byte("keep-alive"))
		}
	}
	return false
}

// patienceOf reads Keep-Alive: "timeout=5, max=100", of which the time counts.
func patienceOf(h *request.Head) time.Duration {
	value, _ := h.Get(request.FieldKeepAlive)
	for part := range bytes.SplitSeq(value, []byte(",")) {
		name, seconds, _ := bytes.Cut(ascii.TrimSpace(part), []byte("="))
		if n, err := strconv.ParseUint(string(seconds), 10, 31); err == nil && request.EqualFold(name, []byte("timeout")) {
			return time.Duration(n) * time.Second
		}
	}
	return 0
}

func (overHTTP1) piece(x *fetch) ([]byte, error) {
	a := x.attemptNow()
	for b := x.conn.Buffered(); len(b) > 0 && !x.decoder.Done(); b = x.conn.Buffered() {
		piece, used, bad := x.decoder.Next(b)
		if bad != nil {
			return nil, &framingError{bad}
		}
		a.Received += int64(used)
		a.Length += int64(used) // as it is on the wire, like the sizes of what clients get
		x.conn.Consume(used)
		if len(piece) > 0 || used == 0 {
			return piece, nil
		}
	}
	return nil, nil
}

func (overHTTP1) fill(x *fetch) error {
	if x.limit == 0 && (x.attemptNow().Length > 32<<10 || x.decoder.Left() > 32<<10) {
		x.conn.Enlarge(x.Target.Idle)
	}
	err := x.conn.Fill()
	if errors.Is(err, io.EOF) && x.decoder.Close() == nil {
		return nil
	}
	return err
}

func (overHTTP1) done(x *fetch) bool { return x.decoder.Done() }

func (overHTTP1) left(x *fetch) int64 {
	if left := x.decoder.Left(); left > 0 {
		return left
	}
	return -1
}

// bodyOverHTTP1 sends a request's body in the framing of HTTP/1.
type bodyOverHTTP1 struct {
	*connect.Conn
	chunked bool
	framed  []byte
}

func (b *bodyOverHTTP1) send(p []byte, last bool) error {
	if b.chunked {
		b.framed = b.framed[:0]
		if len(p) > 0 {
			b.framed = http1.AppendChunk(b.framed, p)
		}
		if p = b.framed; last {
			p = http1.AppendLastChunk(p, nil)
		}
	}
	if len(p) == 0 {
		return nil
	}
	_, err := b.Write(p)
	return err
}

// trail ends a body; trailers of requests do not go on over HTTP/1, as in
// nginx.
func (b *bodyOverHTTP1) trail(*request.Head) error { return b.send(nil, true) }

// breakOff ends the sending side, so that the peer does not take what it has
// for the whole.
func (b *bodyOverHTTP1) breakOff() { _ = b.CloseWrite() } // fails only where the peer has gone

// abort makes a write end with an error.
func (b *bodyOverHTTP1) abort() { _ = b.Socket.Close() }
