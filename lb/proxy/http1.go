package proxy

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
)

// http1Protocol implements protocol for HTTP/1.0 and HTTP/1.1.
type http1Protocol struct{ exclusiveConnector }

// send writes the request and waits for the first response bytes. A small request uses RoundTrip; otherwise another
// goroutine writes the body.
func (http1Protocol) send(x *fetch) *failure {
	c := x.conn
	c.SetWriteTimeout(x.h.SendTimeout)
	c.OnSlowRead(x.Now, x.watchDelay(), x.onPause)
	data := x.body.inMemory()
	x.sent = true
	if x.r.Version == request.HTTP20 && x.h.limitRate == nil {
		c.OpenReceiveWindow() // a long response will be copied, not spliced
	}
	if x.body.isSmall() {
		x.phase = readingHeader
		x.out = append(x.out, data...)
		x.currentAttempt().Sent = int64(len(x.out))
		c.SetReadTimeout(x.Now, x.h.ReadTimeout)
		if err := c.RoundTrip(x.out); err != nil {
			return x.waitFailure(err)
		}
		return nil
	}
	x.phase = sending
	x.currentAttempt().Sent = int64(len(x.out))
	c.Begin()
	if _, err := c.Write(x.out); err != nil {
		return x.waitFailure(err)
	}
	c.SetReadTimeout(x.Now, 0) // the read timeout starts after the body is sent; see pollUpload
	x.body.startUpload(&http1BodyWriter{Conn: c, chunked: x.body.isChunked()}, 0)
	if err := c.Fill(); err != nil {
		return x.waitFailure(err)
	}
	return nil
}

// maxSmallBody is the largest body that is sent in one write with its header.
const maxSmallBody = 64 << 10

// isSmall reports whether the body is sent in one write with its header.
func (b *requestBody) isSmall() bool {
	data := b.inMemory()
	return b.isEmpty() || data != nil && len(data) <= maxSmallBody
}

func (http1Protocol) readHeader(x *fetch) *failure {
	for {
		buf := x.conn.Buffered()
		x.r.Upstream.Reset(buf)
		n, parseErr := http1.ParseResponse(&x.r.Upstream, &x.line, buf, &x.h.limits)
		if parseErr != nil {
			return x.invalidResponse(parseErr)
		}
		if n > 0 {
			// Copy the header: the log may need it after the buffer is reused.
			x.r.Upstream.Buf = x.r.Arena().Copy(buf[:n])
			x.conn.Consume(n)
			x.currentAttempt().Received += int64(n)
			return nil
		}
		err := x.conn.Fill()
		short := errors.Is(err, io.ErrShortBuffer)
		switch {
		case short && len(buf) < x.h.limits.TotalSize:
			x.conn.Grow(x.h.limits.TotalSize)
		case short:
			return x.invalidResponse(&request.Error{Reason: "upstream sent too big header"})
		case err != nil:
			return x.waitFailure(err)
		}
	}
}

func (http1Protocol) initFraming(x *fetch) *failure {
	if x.line.Status == 101 {
		x.reusable = false
		return x.checkUpgrade()
	}
	f, length, keepAlive, parseErr := http1.ResponseFraming(x.method(), &x.line, &x.r.Upstream)
	if parseErr != nil {
		return x.invalidResponse(parseErr)
	}
	if x.reusable = keepAlive && (!x.h.isHTTP10 || x.requestsKeepAlive()); x.r.Upstream.Has(request.HeaderKeepAlive) {
		x.conn.PeerIdleTimeout = parseKeepAliveTimeout(&x.r.Upstream)
	}
	x.decoder.Reset(f, length, &x.r.Trailers, &x.h.limits)
	r := x.r
	r.Response.Length = length
	r.Response.NoBody = f == request.FramingNone && length > 0 || r.MethodID == request.MethodHead
	if f == request.FramingNone && length < 0 && r.MethodID != request.MethodHead {
		r.Response.NoBody = x.line.Status == 204 || x.line.Status == 304
	}
	return nil
}

// requestsKeepAlive reports whether an HTTP/1.0 request has Connection: keep-alive. Without it the peer closes the
// connection, whatever its response says.
func (x *fetch) requestsKeepAlive() bool {
	for i := range x.h.setHeaders {
		if f := &x.h.setHeaders[i]; request.LookupHeaderID([]byte(f.name)) == request.HeaderConnection {
			return request.EqualFold(f.value.Value(x.r), []byte("keep-alive"))
		}
	}
	return false
}

// parseKeepAliveTimeout returns the timeout from a header such as "Keep-Alive: timeout=5, max=100", or 0.
func parseKeepAliveTimeout(h *request.Header) time.Duration {
	value, _ := h.Get(request.HeaderKeepAlive)
	for part := range bytes.SplitSeq(value, []byte(",")) {
		name, seconds, _ := bytes.Cut(ascii.TrimSpace(part), []byte("="))
		if n, err := strconv.ParseUint(string(seconds), 10, 31); err == nil && request.EqualFold(name, []byte("timeout")) {
			return time.Duration(n) * time.Second
		}
	}
	return 0
}

func (http1Protocol) nextChunk(x *fetch) ([]byte, error) {
	a := x.currentAttempt()
	for b := x.conn.Buffered(); len(b) > 0 && !x.decoder.Done(); b = x.conn.Buffered() {
		chunk, used, parseErr := x.decoder.Next(b)
		if parseErr != nil {
			return nil, &framingError{parseErr}
		}
		a.Received += int64(used)
		a.Length += int64(used) // wire size, as for bytes sent to clients
		x.conn.Consume(used)
		if len(chunk) > 0 || used == 0 {
			return chunk, nil
		}
	}
	return nil, nil
}

func (http1Protocol) fill(x *fetch) error {
	if x.rateLimit == 0 && (x.currentAttempt().Length > 32<<10 || x.decoder.Remaining() > 32<<10) {
		x.conn.UseLargeReads(x.Target.Idle)
	}
	err := x.conn.Fill()
	if errors.Is(err, io.EOF) && x.decoder.Close() == nil {
		return nil
	}
	return err
}

func (http1Protocol) done(x *fetch) bool { return x.decoder.Done() }

func (http1Protocol) remaining(x *fetch) int64 {
	if left := x.decoder.Remaining(); left > 0 {
		return left
	}
	return -1
}

// http1BodyWriter writes a request body with HTTP/1 framing.
type http1BodyWriter struct {
	*connect.Conn
	chunked bool
	framed  []byte
}

func (b *http1BodyWriter) send(p []byte, last bool) error {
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

// finish ends the body. As in nginx, request trailers are not forwarded over HTTP/1.
func (b *http1BodyWriter) finish(*request.Header) error { return b.send(nil, true) }

// truncate half-closes the connection, so that the peer sees the body as incomplete.
func (b *http1BodyWriter) truncate() { _ = b.CloseWrite() } // fails only if the peer is gone

// abort makes a pending write fail.
func (b *http1BodyWriter) abort() { _ = b.Socket.Close() }
