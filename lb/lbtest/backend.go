package lbtest

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Backend is an upstream server whose responses a test scripts. It is safe for concurrent use.
type Backend struct {
	ln       net.Listener
	handler  func(*Call)
	protocol string // one of CGIProtocols, or "" for HTTP

	mu      sync.Mutex
	calls   []string
	conns   map[net.Conn]struct{}
	total   int // connections accepted so far
	stopped bool
}

// Call is one request received by a backend.
type Call struct {
	Conn      net.Conn
	Number    int    // position on its connection, from 1
	Method    string // from the request line
	Target    string
	RawHeader string // request line and headers, each ending in LF
	Body      string
	KeepConn  bool    // FastCGI only
	Modifiers [2]byte // uwsgi only
	hang      bool
	backend   *Backend
	r         *bufio.Reader
}

// Header returns the values of a request header, joined by "|".
func (c *Call) Header(name string) string {
	r := Response{Headers: strings.Split(c.RawHeader, "\n")[1:]}
	return r.Header(name)
}

// Send writes raw bytes and ignores errors, since the balancer may have disconnected.
func (c *Call) Send(text string) { _, _ = io.WriteString(c.Conn, text) }

// Respond sends a complete response. Each of fields is a header, "Name: value".
func (c *Call) Respond(status int, body string, fields ...string) {
	var s strings.Builder
	fmt.Fprintf(&s, "HTTP/1.1 %d Told\r\nContent-Length: %d\r\n", status, len(body))
	for _, f := range fields {
		s.WriteString(f + "\r\n")
	}
	s.WriteString("\r\n")
	if c.Method != "HEAD" && status != 304 {
		s.WriteString(body)
	}
	c.Send(s.String())
}

// Reset aborts the connection with a TCP RST.
func (c *Call) Reset() {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // on error it closes with a FIN instead
	}
	_ = c.Conn.Close() // nothing more to send
}

// Close closes the connection.
func (c *Call) Close() { _ = c.Conn.Close() }

// Hang blocks until the balancer closes the connection, for at most Timeout.
func (c *Call) Hang() {
	c.hang = true
	_ = c.Conn.SetReadDeadline(time.Now().Add(Timeout)) // fails only if already closed
	_, _ = io.Copy(io.Discard, c.r)
	c.Close()
}

// Echo sends back everything it receives until EOF.
func (c *Call) Echo() {
	_, _ = io.Copy(c.Conn, c.r)
	c.Close()
}

// StartBackend listens on a free port and calls handler for each request after reading its body. The connection is then
// reused unless handler closed it.
func StartBackend(tb testing.TB, handler func(*Call)) *Backend {
	tb.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	return serveBackend(tb, ln, "", handler)
}

// StartUnixBackend is like StartBackend but listens on a Unix socket.
func StartUnixBackend(tb testing.TB, path string, handler func(*Call)) *Backend {
	tb.Helper()
	ln, err := net.Listen("unix", path)
	if err != nil {
		tb.Fatal(err)
	}
	return serveBackend(tb, ln, "", handler)
}

// EchoRequest is a handler that responds with the request's headers and body.
func EchoRequest(c *Call) { c.Respond(200, c.RawHeader+"\n"+c.Body) }

func serveBackend(tb testing.TB, ln net.Listener, protocol string, handler func(*Call)) *Backend {
	b := &Backend{ln: ln, protocol: protocol, handler: handler, conns: map[net.Conn]struct{}{}}
	var all sync.WaitGroup
	all.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			if b.trackConn(conn) {
				all.Go(func() { b.serve(conn) })
			}
		}
	})
	tb.Cleanup(func() {
		b.Stop()
		all.Wait()
	})
	return b
}

func (b *Backend) trackConn(conn net.Conn) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.stopped {
		conn.Close()
		return false
	}
	b.conns[conn] = struct{}{}
	b.total++
	return true
}

// Stop closes the listener and all connections.
func (b *Backend) Stop() {
	b.ln.Close()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	for conn := range b.conns {
		conn.Close()
	}
}

// Addr returns the address for use in proxy_pass or server.
func (b *Backend) Addr() string { return b.ln.Addr().String() }

// Calls returns the request lines received so far, in order.
func (b *Backend) Calls() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append([]string(nil), b.calls...)
}

// Conns returns the number of connections accepted so far.
func (b *Backend) Conns() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.total
}

// AwaitCalls waits until n requests have arrived.
func (b *Backend) AwaitCalls(tb testing.TB, n int) {
	tb.Helper()
	Await(tb, func() bool { return len(b.Calls()) >= n }, func() string { return fmt.Sprint("requests ", b.Calls()) })
}

func (b *Backend) serve(conn net.Conn) {
	defer func() {
		conn.Close()
		b.mu.Lock()
		delete(b.conns, conn)
		b.mu.Unlock()
	}()
	r := bufio.NewReader(conn)
	for n := 1; ; n++ {
		c := &Call{Conn: conn, Number: n, backend: b, r: r}
		if !c.read() || c.hang {
			return
		}
		b.handler(c)
	}
}

// read reads one request. It returns false when the connection has closed.
func (c *Call) read() bool {
	if c.backend.protocol != "" {
		return c.readCGI()
	}
	for {
		line, err := c.r.ReadString('\n')
		if err != nil {
			return false
		}
		line = strings.TrimRight(line, "\r\n")
		if line == "" {
			break
		}
		c.RawHeader += line + "\n"
	}
	line, _, _ := strings.Cut(c.RawHeader, "\n")
	c.backend.mu.Lock()
	c.backend.calls = append(c.backend.calls, line)
	c.backend.mu.Unlock()
	c.Method, line, _ = strings.Cut(line, " ")
	c.Target, _, _ = strings.Cut(line, " ")
	return c.readBody()
}

func (c *Call) readBody() bool {
	var body []byte
	var err error
	if length := c.Header("Content-Length"); length != "" {
		var n int64
		n, err = strconv.ParseInt(length, 10, 64)
		if err == nil {
			body, err = io.ReadAll(io.LimitReader(c.r, n))
		}
	} else if strings.EqualFold(c.Header("Transfer-Encoding"), "chunked") {
		body, err = io.ReadAll(httputil.NewChunkedReader(c.r))
		if err == nil {
			_, err = c.r.ReadString('\n') // trailers are not expected
		}
	}
	c.Body = string(body)
	return err == nil
}
