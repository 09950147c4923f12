package lbtest

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httputil"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Client is a connection to a balancer on which a test writes raw bytes and reads responses. An operation that exceeds
// Timeout fails the test.
type Client struct {
	net.Conn
	tb testing.TB
	r  *bufio.Reader
}

// NewClient wraps a connection, which is closed when the test ends.
func NewClient(tb testing.TB, conn net.Conn) *Client {
	tb.Cleanup(func() { conn.Close() })
	return &Client{Conn: conn, tb: tb, r: bufio.NewReader(conn)}
}

// TLS performs a handshake and returns a client for the encrypted connection.
func (c *Client) TLS(cfg *tls.Config) (*Client, error) {
	conn := tls.Client(c.Conn, cfg)
	conn.SetDeadline(time.Now().Add(Timeout))
	if err := conn.Handshake(); err != nil {
		return nil, err
	}
	return NewClient(c.tb, conn), nil
}

// Send writes raw bytes.
func (c *Client) Send(text string) {
	c.tb.Helper()
	c.SetWriteDeadline(time.Now().Add(Timeout))
	if _, err := io.WriteString(c, text); err != nil {
		c.tb.Fatal("send:", err)
	}
}

// Do sends a request line and headers, separated by LF, and returns the response.
func (c *Client) Do(lines string) *Response {
	c.tb.Helper()
	c.Send(strings.ReplaceAll(strings.TrimSpace(lines), "\n", "\r\n") + "\r\n\r\n")
	if strings.HasPrefix(lines, "HEAD ") {
		return c.ReadHEADResponse()
	}
	return c.ReadResponse()
}

// Response is one response as received.
type Response struct {
	Line           string   // the status line
	Status         int      // 0 if the connection closed before the status line
	Headers        []string // "Name: value" in order, followed by trailers
	Body           string   // without chunk framing
	Truncated      bool     // the connection closed before the body was complete
	CloseDelimited bool     // the body ended with the connection
}

// Header returns the values of a header, joined by "|".
func (r *Response) Header(name string) string {
	var values []string
	for _, f := range r.Headers {
		if n, v, _ := strings.Cut(f, ":"); strings.EqualFold(n, name) {
			values = append(values, strings.TrimSpace(v))
		}
	}
	return strings.Join(values, "|")
}

// String formats the response for test messages.
func (r *Response) String() string {
	return strings.Join(append([]string{r.Line}, r.Headers...), "\n") + "\n\n" + r.Body
}

// ReadResponse reads the response to a request other than HEAD.
func (c *Client) ReadResponse() *Response {
	c.tb.Helper()
	return c.read(false)
}

// ReadHEADResponse reads the response to a HEAD request.
func (c *Client) ReadHEADResponse() *Response {
	c.tb.Helper()
	return c.read(true)
}

func (c *Client) read(head bool) *Response {
	c.tb.Helper()
	c.SetReadDeadline(time.Now().Add(Timeout))
	r := &Response{}
	var ok bool
	r.Line, ok = c.readLine()
	if !ok {
		return r
	}
	if _, code, found := strings.Cut(r.Line, " "); found {
		r.Status, _ = strconv.Atoi(code[:min(3, len(code))]) // a status line without one has status 0
	}
	if !c.readHeaders(r) {
		r.Truncated = true
		return r
	}
	if head || r.Status == 204 || r.Status == 304 || r.Status < 200 {
		return r
	}
	c.readBody(r)
	return r
}

// readHeaders reads header lines up to an empty line.
func (c *Client) readHeaders(r *Response) bool {
	c.tb.Helper()
	for {
		line, ok := c.readLine()
		if !ok {
			return false
		}
		if line == "" {
			return true
		}
		r.Headers = append(r.Headers, line)
	}
}

func (c *Client) readBody(r *Response) {
	c.tb.Helper()
	switch length := r.Header("Content-Length"); {
	case strings.EqualFold(r.Header("Transfer-Encoding"), "chunked"):
		body, err := io.ReadAll(httputil.NewChunkedReader(c.r))
		r.Truncated = c.connEnded(err) || !c.readHeaders(r)
		r.Body = string(body)
	case length != "":
		n, err := strconv.ParseInt(length, 10, 64)
		if err != nil {
			c.tb.Fatalf("Content-Length: %v", err)
		}
		body, err := io.ReadAll(io.LimitReader(c.r, n))
		r.Body = string(body)
		r.Truncated = c.connEnded(err) || int64(len(body)) < n
	default:
		r.Body = c.ReadAll()
		r.CloseDelimited = true
	}
}

// readLine reads a line and strips its ending. It returns false when the connection has closed.
func (c *Client) readLine() (string, bool) {
	c.tb.Helper()
	line, err := c.r.ReadString('\n')
	if c.connEnded(err) {
		return line, false
	}
	return strings.TrimRight(line, "\r\n"), true
}

// connEnded reports whether err means that the connection has closed. A timeout fails the test.
func (c *Client) connEnded(err error) bool {
	c.tb.Helper()
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		c.tb.Fatal("no bytes came in time")
	}
	return err != nil
}

// ReadAll reads until the connection closes.
func (c *Client) ReadAll() string {
	c.tb.Helper()
	c.SetReadDeadline(time.Now().Add(Timeout))
	p, err := io.ReadAll(c.r)
	c.connEnded(err)
	return string(p)
}

// Read reads bytes that ReadResponse has not consumed.
func (c *Client) Read(p []byte) (int, error) { return c.r.Read(p) }

// Expect fails the test unless the next bytes equal want.
func (c *Client) Expect(want string) {
	c.tb.Helper()
	c.SetReadDeadline(time.Now().Add(Timeout))
	got := make([]byte, len(want))
	n, err := io.ReadFull(c.r, got)
	if err != nil || string(got) != want {
		c.tb.Fatalf("got %q (%v), want %q", got[:n], err, want)
	}
}

// AwaitClose waits for the balancer to close the connection and reports whether it did so without a reset. Any data
// received fails the test.
func (c *Client) AwaitClose() (orderly bool) {
	c.tb.Helper()
	c.SetReadDeadline(time.Now().Add(Timeout))
	p, err := io.ReadAll(c.r)
	c.connEnded(err)
	if len(p) > 0 {
		c.tb.Fatalf("bytes before the end: %q", p)
	}
	return !errors.Is(err, syscall.ECONNRESET)
}
