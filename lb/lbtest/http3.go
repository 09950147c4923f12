package lbtest

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/qpack"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"
)

// HTTP3Frame returns a frame of the given type.
func HTTP3Frame(frameType uint64, payload string) string {
	return string(quicvarint.Append(quicvarint.Append(nil, frameType), uint64(len(payload)))) + payload
}

// HTTP3Data returns a DATA frame.
func HTTP3Data(payload string) string { return HTTP3Frame(0, payload) }

// HTTP3Headers returns a HEADERS frame with fields of the form "name: value".
func HTTP3Headers(fields ...string) string {
	var block bytes.Buffer
	encoder := qpack.NewEncoder(&block)
	for _, f := range fields {
		name, value, _ := strings.Cut(f[1:], ": ")
		_ = encoder.WriteField(qpack.HeaderField{Name: f[:1] + name, Value: value}) // writing to a bytes.Buffer never fails
	}
	return HTTP3Frame(1, block.String())
}

// HTTP3Request returns the HEADERS frame of a request for host "a". line is the method and the path.
func HTTP3Request(line string, fields ...string) string {
	method, path, _ := strings.Cut(line, " ")
	return HTTP3Headers(append([]string{":method: " + method, ":scheme: https", ":path: " + path, ":authority: a"}, fields...)...)
}

// HTTP3ControlStream is the start of a client's control stream: its type and empty SETTINGS.
const HTTP3ControlStream = "\x00\x04\x00"

// HTTP3Client is a QUIC connection on which a test writes raw HTTP/3 frames. It opens no stream by itself. An operation
// that exceeds Timeout fails the test.
type HTTP3Client struct {
	*quic.Conn
	tb      testing.TB
	control *HTTP3Stream // the server's control stream, once accepted
}

// NewHTTP3Client wraps a connection, which is closed when the test ends.
func NewHTTP3Client(tb testing.TB, conn *quic.Conn) *HTTP3Client {
	tb.Cleanup(func() { _ = conn.CloseWithError(0x100, "") })
	return &HTTP3Client{Conn: conn, tb: tb}
}

// DialHTTP3 connects to a configured address and completes the handshake.
func (b *Balancer) DialHTTP3(configured string) *HTTP3Client {
	b.tb.Helper()
	c, err := b.DialHTTP3With(configured, &tls.Config{InsecureSkipVerify: true}, &quic.Config{})
	if err != nil {
		b.tb.Fatal(err)
	}
	return c
}

// DialHTTP3With is like DialHTTP3 with the given settings, of which it overwrites ALPN and the timeouts.
func (b *Balancer) DialHTTP3With(configured string, tlsConfig *tls.Config, quicConfig *quic.Config) (*HTTP3Client, error) {
	b.tb.Helper()
	tlsConfig.NextProtos = []string{"h3"}
	quicConfig.HandshakeIdleTimeout = Timeout
	quicConfig.MaxIdleTimeout = 2 * Timeout
	conn, err := quic.DialAddr(context.Background(), b.Addr(configured), tlsConfig, quicConfig)
	if err != nil {
		return nil, err
	}
	return NewHTTP3Client(b.tb, conn), nil
}

func (c *HTTP3Client) context() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	c.tb.Cleanup(cancel)
	return ctx
}

// Open opens a request stream and sends frames, without ending it.
func (c *HTTP3Client) Open(frames string) *HTTP3Stream {
	c.tb.Helper()
	qs, err := c.OpenStreamSync(c.context())
	if err != nil {
		c.tb.Fatal("open stream:", err)
	}
	s := &HTTP3Stream{Stream: qs, tb: c.tb, r: qs}
	s.Send(frames)
	return s
}

// Start sends frames as a complete request stream.
func (c *HTTP3Client) Start(frames string) *HTTP3Stream {
	c.tb.Helper()
	s := c.Open(frames)
	s.Close()
	return s
}

// Do sends frames as a complete request stream and returns the first response.
func (c *HTTP3Client) Do(frames string) *Response {
	c.tb.Helper()
	return c.Start(frames).ReadResponse()
}

// OpenUnidirectional opens a unidirectional stream and sends data, which starts with the stream type.
func (c *HTTP3Client) OpenUnidirectional(data string) *quic.SendStream {
	c.tb.Helper()
	s, err := c.OpenUniStreamSync(c.context())
	if err != nil {
		c.tb.Fatal("open stream:", err)
	}
	_ = s.SetWriteDeadline(time.Now().Add(Timeout))
	_, _ = io.WriteString(s, data) // the server may reject it
	return s
}

// AwaitGoAway returns the stream ID in the server's next GOAWAY frame.
func (c *HTTP3Client) AwaitGoAway() uint64 {
	c.tb.Helper()
	id, _, err := quicvarint.Parse([]byte(c.AwaitControlFrame(7)))
	if err != nil {
		c.tb.Fatal("GOAWAY:", err)
	}
	return id
}

// AwaitControlFrame returns the payload of the next frame of the given type on the server's control stream.
func (c *HTTP3Client) AwaitControlFrame(wantType uint64) string {
	c.tb.Helper()
	if c.control == nil {
		s, err := c.AcceptUniStream(c.context())
		if err == nil {
			_, err = io.ReadFull(s, make([]byte, 1)) // the stream type
		}
		if err != nil {
			c.tb.Fatal("control stream:", err)
		}
		c.control = &HTTP3Stream{tb: c.tb, r: s}
	}
	for {
		frameType, payload, err := c.control.ReadFrame()
		if err != nil {
			c.tb.Fatalf("no control frame of type %#x: %v", wantType, err)
		}
		if frameType == wantType {
			return payload
		}
	}
}

// AwaitClose waits for the balancer to close the connection and returns the HTTP/3 error code.
func (c *HTTP3Client) AwaitClose() uint64 {
	c.tb.Helper()
	select {
	case <-c.Context().Done():
	case <-c.context().Done():
		c.tb.Fatal("the connection is still open")
	}
	closed, ok := errors.AsType[*quic.ApplicationError](context.Cause(c.Context()))
	if !ok || !closed.Remote {
		c.tb.Fatal("the connection ended with", context.Cause(c.Context()))
	}
	return uint64(closed.ErrorCode)
}

// HTTP3Stream is a request stream.
type HTTP3Stream struct {
	*quic.Stream
	Err error // why the response is truncated
	tb  testing.TB
	r   interface {
		io.Reader
		SetReadDeadline(time.Time) error
	}
}

// Send writes frames. It ignores errors, since the server may have stopped reading.
func (s *HTTP3Stream) Send(frames string) {
	_ = s.SetWriteDeadline(time.Now().Add(Timeout))
	_, _ = io.WriteString(s, frames)
}

// ReadFrame reads one frame. If the stream ends inside it, the payload is incomplete.
func (s *HTTP3Stream) ReadFrame() (frameType uint64, payload string, err error) {
	s.tb.Helper()
	_ = s.r.SetReadDeadline(time.Now().Add(Timeout))
	r := quicvarint.NewReader(s.r)
	var length uint64
	var text strings.Builder
	frameType, err = quicvarint.Read(r)
	if err == nil {
		length, err = quicvarint.Read(r)
		if err == nil {
			_, err = io.CopyN(&text, r, int64(length))
		}
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.tb.Fatal("no frame came in time")
	}
	return frameType, text.String(), err
}

// ReadResponse reads an interim response, or the rest of the final one. Its Line is empty if there was no header.
func (s *HTTP3Stream) ReadResponse() *Response {
	s.tb.Helper()
	r := &Response{}
	var body strings.Builder
	for r.Status == 0 || r.Status >= 200 {
		frameType, payload, err := s.ReadFrame()
		if frameType == 0 {
			body.WriteString(payload)
		}
		if err != nil {
			r.Truncated = err != io.EOF
			if r.Truncated {
				s.Err = err
			}
			break
		}
		if frameType == 1 {
			s.decodeFields(r, payload)
		}
	}
	r.Body = body.String()
	return r
}

func (s *HTTP3Stream) decodeFields(r *Response, block string) {
	s.tb.Helper()
	for next := qpack.NewDecoder().Decode([]byte(block)); ; {
		switch f, err := next(); {
		case err == io.EOF:
			return
		case err != nil:
			s.tb.Fatal("header block:", err)
		case f.Name == ":status":
			r.Line = "HTTP/3.0 " + f.Value
			r.Status, _ = strconv.Atoi(f.Value) // 0 if invalid
		default:
			r.Headers = append(r.Headers, f.Name+": "+f.Value)
		}
	}
}

// ResetCode returns the error code with which the server reset the response, or 0.
func (s *HTTP3Stream) ResetCode() uint64 {
	if reset, ok := errors.AsType[*quic.StreamError](s.Err); ok && reset.Remote {
		return uint64(reset.ErrorCode)
	}
	return 0
}
