package proxy

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/http2"
)

// frameConn is an HTTP/2 connection that a test drives frame by frame.
type frameConn struct {
	net.Conn
	reader  http2.FrameReader
	encoder http2.Encoder
	in      []byte
	buf     [32 << 10]byte
}

// newFramePeer accepts HTTP/2 connections. It calls script for each complete request, with the connection's number
// (from 0) and the stream ID.
func newFramePeer(t *testing.T, script func(c *frameConn, n int, stream uint32)) *peer {
	t.Helper()
	numbers := make(chan int, 100)
	for i := range 100 {
		numbers <- i
	}
	return newPeer(t, func(w *rawConn) {
		n := <-numbers
		c := &frameConn{Conn: w.Conn}
		preface := make([]byte, len(http2.Preface))
		if _, err := io.ReadFull(c, preface); err != nil {
			return
		}
		c.send(http2.AppendSettings(nil))
		for {
			stream, ok := c.readRequest()
			if !ok {
				return
			}
			script(c, n, stream)
		}
	})
}

// readRequest reads up to the end of a request.
func (c *frameConn) readRequest() (stream uint32, ok bool) {
	for {
		h, _, ok := c.readFrame()
		if !ok {
			return 0, false
		}
		if h.Has(http2.FlagEndStream) && (h.Type == http2.FrameHeaders || h.Type == http2.FrameData) {
			return h.Stream, true
		}
	}
}

func (c *frameConn) readFrame() (h http2.FrameHeader, payload []byte, ok bool) {
	for {
		h, payload, rest, whole, err := c.reader.Next(c.in)
		if err != nil {
			return h, nil, false
		}
		c.in = rest
		if whole {
			return h, payload, true
		}
		n, err := c.Read(c.buf[:])
		if err != nil {
			return h, nil, false
		}
		c.in = c.buf[:n]
	}
}

func (c *frameConn) send(p []byte) { _, _ = c.Write(p) }

// closeWrite sends a FIN. Close would send a RST if the proxy's SETTINGS acknowledgment had arrived but was unread.
func (c *frameConn) closeWrite() { _ = c.Conn.(*net.TCPConn).CloseWrite() }

// respond sends a headers-only response.
func (c *frameConn) respond(stream uint32, status int, fields ...string) {
	block := c.encoder.AppendStatus(c.encoder.Begin(nil), status)
	for i := 0; i < len(fields); i += 2 {
		block = c.encoder.Append(block, []byte(fields[i]), []byte(fields[i+1]))
	}
	c.send(append(http2.AppendFrameHeader(nil, http2.FrameHeader{
		Length: len(block), Type: http2.FrameHeaders, Flags: http2.FlagEndHeaders | http2.FlagEndStream, Stream: stream,
	}), block...))
}

// TestHTTP2Retries checks retries of a request that the first peer does not answer. The second peer responds with 201.
func TestHTTP2Retries(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, conf, method string
		script             func(c *frameConn, n int, stream uint32)
		want, log          string // status and $upstream_status
	}{
		{"GOAWAY before the request is processed", "", "POST", func(c *frameConn, n int, stream uint32) {
			if n > 0 {
				c.respond(stream, 200)
				return
			}
			c.send(http2.AppendGoAway(nil, 0, http2.NoError))
			_ = c.Close()
		}, "200 200", ""},
		{"refuses once", "", "POST", func(c *frameConn, _ int, stream uint32) {
			if stream > 1 {
				c.respond(stream, 200)
				return
			}
			c.send(http2.AppendRSTStream(nil, stream, http2.RefusedStream))
		}, "200 200", ""},
		{"refuses always", "", "POST", func(c *frameConn, _ int, stream uint32) {
			c.send(http2.AppendRSTStream(nil, stream, http2.RefusedStream))
		}, "201 502, 201", "upstream rejected request with error 7 (REFUSED_STREAM) while reading response header from upstream"},
		{"goes away while it works", "", "GET", func(c *frameConn, _ int, stream uint32) {
			c.send(http2.AppendGoAway(nil, stream, http2.NoError))
			c.respond(stream, 200)
		}, "200 200", ""},
		{"closes", "", "GET", func(c *frameConn, _ int, _ uint32) { c.closeWrite() },
			"201 502, 201", "upstream prematurely closed connection while reading response header from upstream"},
		{"closes on a POST", "", "POST", func(c *frameConn, _ int, _ uint32) { c.closeWrite() },
			"502 502", "upstream prematurely closed connection while reading response header from upstream"},
		{"closes on a POST, non_idempotent", "non_idempotent error", "POST", func(c *frameConn, _ int, _ uint32) { _ = c.Close() }, "201 502, 201", ""},
		{"internal error", "", "GET", func(c *frameConn, _ int, stream uint32) {
			c.send(http2.AppendRSTStream(nil, stream, http2.InternalError))
		}, "201 502, 201", "upstream rejected request with error 2 (INTERNAL_ERROR)"},
		{"invalid", "", "GET", func(c *frameConn, _ int, stream uint32) { c.respond(stream, 200, "connection", "close") },
			"502 502", "upstream sent a connection-specific header while reading response header from upstream"},
		{"invalid, listed", "invalid_header", "GET", func(c *frameConn, _ int, stream uint32) { c.respond(stream, 200, "x", "a\r\nb") },
			"201 502, 201", "upstream sent invalid header value while reading response header from upstream"},
		{"invalid frames", "invalid_header", "GET", func(c *frameConn, _ int, _ uint32) {
			c.send(http2.AppendFrameHeader(nil, http2.FrameHeader{Type: http2.FramePushPromise, Stream: 1}))
		}, "201 502, 201", "upstream sent invalid HTTP/2: PUSH_PROMISE frame although server push is disabled (PROTOCOL_ERROR)"},
		{"503, listed", "http_503", "GET", func(c *frameConn, _ int, stream uint32) { c.respond(stream, 503) }, "201 503, 201", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			first := newFramePeer(t, c.script)
			second := newFramePeer(t, func(c *frameConn, _ int, stream uint32) { c.respond(stream, 201) })
			next := ""
			if c.conf != "" {
				next = "grpc_next_upstream " + c.conf + ";"
			}
			f := start(t, "upstream u { server "+first.String()+" weight=100 max_fails=0; server "+second.String()+"; } "+
				"server { listen LISTEN; location / { grpc_pass u; add_header X-US $upstream_status always; "+next+" } }")
			response := f.roundTrip(rawRequest(c.method+" /", "Content-Length: 4") + "body")
			code, _, _ := strings.Cut(status(response), " ")
			if got := code + " " + headerValues(response, "X-US"); got != c.want {
				t.Errorf("%s, want %s\n%s", got, c.want, f.log)
			}
			if c.log != "" {
				f.log.await(t, c.log)
			}
		})
	}
}

// When a connection closes, its exchanges are retried on another one if that is safe.
func TestHTTP2ConnectionDies(t *testing.T) {
	t.Parallel()
	p := newFramePeer(t, func(c *frameConn, n int, stream uint32) {
		if n == 0 && stream > 1 {
			_ = c.Close()
			return
		}
		c.respond(stream, 200)
	})
	f := start(t, "server { listen LISTEN; location / { grpc_pass "+p.String()+"; } }")
	for _, c := range []struct{ method, want string }{{"GET", "200 OK"}, {"GET", "200 OK"}, {"POST", "200 OK"}} {
		if response := f.roundTrip(rawRequest(c.method + " /")); status(response) != c.want {
			t.Errorf("%s: %s\n%s", c.method, response, f.log)
		}
	}
	if n := p.dialed.Load(); n != 2 {
		t.Errorf("%d connections", n)
	}
}
