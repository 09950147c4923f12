package proxy

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb"
)

// testTimeout limits every wait in these tests.
const testTimeout = 30 * time.Second

// testProxy is a running balancer in front of scripted peers.
type testProxy struct {
	t    *testing.T
	addr string
	dir  string
	log  *logBuffer
	b    *lb.Balancer
}

// logBuffer collects the error log and lets a test wait for a line.
type logBuffer struct {
	mu   sync.Mutex
	more *sync.Cond
	text bytes.Buffer
}

func newLogBuffer() *logBuffer {
	l := &logBuffer{}
	l.more = sync.NewCond(&l.mu)
	return l
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.more.Broadcast()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// await waits until the log contains text.
func (l *logBuffer) await(t *testing.T, text string) {
	t.Helper()
	timer := time.AfterFunc(testTimeout, l.more.Broadcast)
	defer timer.Stop()
	end := time.Now().Add(testTimeout)
	l.mu.Lock()
	defer l.mu.Unlock()
	for !strings.Contains(l.text.String(), text) {
		if time.Now().After(end) {
			t.Errorf("no %q in the log:\n%s", text, l.text.String())
			return
		}
		l.more.Wait()
	}
}

// start runs a balancer with conf inside an http block. LISTEN is replaced with the listen address and DIR with a
// temporary directory.
func start(t *testing.T, conf string) *testProxy {
	t.Helper()
	f := &testProxy{t: t, dir: t.TempDir(), log: newLogBuffer(), addr: loopback.ReserveSubnet(t) + "1:8080"}
	logs := errorlog.NewOutputSet(errorlog.Options{Stderr: f.log})
	b, err := lb.New(lb.Options{
		Logs: logs, Version: "1.0", Hostname: "front",
		Log: errorlog.NewFuncLogger(errorlog.Info, func(_ errorlog.Level, _ uint64, m string) { fmt.Fprintln(f.log, m) }),
	})
	if err != nil {
		t.Fatal(err)
	}
	b.EnableArenaPoisoning()
	f.b = b
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	f.reload(conf)
	return f
}

// load reads a configuration.
func (f *testProxy) load(conf string) (*config.Config, error) {
	conf = strings.NewReplacer("LISTEN", f.addr, "DIR", f.dir).Replace(conf)
	file := filepath.Join(f.dir, "weir.conf")
	text := "error_log stderr info;\nhttp {\naccess_log off;\n" + conf + "\n}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
	return config.Load(config.Options{File: file, Prefix: f.dir, StateDir: f.dir})
}

func (f *testProxy) reload(conf string) {
	f.t.Helper()
	c, err := f.load(conf)
	if err != nil {
		f.t.Fatal(err)
	}
	p, err := f.b.Prepare(c)
	if err != nil {
		f.t.Fatal(err)
	}
	p.Start()
}

// startProxyTo starts a testProxy with one location that proxies everything.
func startProxyTo(t *testing.T, to fmt.Stringer, directives string) *testProxy {
	t.Helper()
	return start(t, "server { listen LISTEN; location / { proxy_pass http://"+to.String()+"; "+directives+" } }")
}

// dial connects a client.
func (f *testProxy) dial() *rawConn {
	f.t.Helper()
	c, err := net.Dial("tcp", f.addr)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(testTimeout))
	return &rawConn{t: f.t, Conn: c, r: bufio.NewReader(c)}
}

// roundTrip sends a raw request and returns everything received until the connection closes.
func (f *testProxy) roundTrip(raw string) string {
	f.t.Helper()
	c := f.dial()
	c.send(raw)
	return c.readAll()
}

// get is roundTrip for a plain GET.
func (f *testProxy) get(path string) string {
	f.t.Helper()
	return f.roundTrip("GET " + path + " HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
}

// rawConn is the client's or the peer's end of a test connection.
type rawConn struct {
	t *testing.T
	net.Conn
	r *bufio.Reader
}

func (c *rawConn) send(s string) {
	c.t.Helper()
	if _, err := io.WriteString(c.Conn, s); err != nil {
		c.t.Errorf("send: %v", err)
	}
}

// readAll reads until the other side closes.
func (c *rawConn) readAll() string {
	c.t.Helper()
	b, err := io.ReadAll(c.r)
	if err != nil {
		c.t.Errorf("read: %v after %q", err, clip(string(b)))
	}
	return string(b)
}

// readHeader reads up to the empty line.
func (c *rawConn) readHeader() string {
	var b strings.Builder
	for {
		line, err := c.r.ReadString('\n')
		b.WriteString(line)
		if err != nil || line == "\r\n" {
			return b.String()
		}
	}
}

// readMessage reads one message with Content-Length, chunked encoding or no body.
func (c *rawConn) readMessage() (header, body string) {
	header = c.readHeader()
	lower := strings.ToLower(header)
	if _, after, ok := strings.Cut(lower, "\r\ncontent-length: "); ok {
		digits, _, _ := strings.Cut(after, "\r\n")
		n, err := strconv.Atoi(digits)
		if err != nil {
			c.t.Errorf("length %q", digits)
		}
		b := make([]byte, n)
		m, _ := io.ReadFull(c.r, b)
		return header, string(b[:m])
	}
	if strings.Contains(lower, "\r\ntransfer-encoding: chunked") {
		return header, c.readChunks()
	}
	return header, ""
}

func (c *rawConn) readChunks() string {
	var body strings.Builder
	for {
		line, err := c.r.ReadString('\n')
		if err != nil {
			return body.String() + "!cut"
		}
		n, err := strconv.ParseInt(strings.TrimSpace(line), 16, 64)
		if err != nil {
			return body.String() + "!bad"
		}
		if n == 0 {
			for line != "\r\n" && err == nil { // trailers
				line, err = c.r.ReadString('\n')
			}
			return body.String()
		}
		if _, err := io.CopyN(&body, c.r, n); err != nil {
			return body.String() + "!cut"
		}
		_, _ = c.r.Discard(2)
	}
}

// waitClosed waits for the other side to close or reset the connection.
func (c *rawConn) waitClosed() bool {
	_, err := c.r.ReadByte()
	ne, timeout := err.(net.Error)
	return err != nil && !(timeout && ne.Timeout())
}

func clip(s string) string {
	if len(s) > 300 {
		return s[:200] + "…" + s[len(s)-80:]
	}
	return s
}

// peer is a scripted upstream.
type peer struct {
	net.Listener
	name     string
	dialed   atomic.Int32
	requests chan string // received requests, if the script records them
}

func (p *peer) String() string { return p.name }

// listenPeer accepts connections and runs script on each.
func listenPeer(t *testing.T, l net.Listener, name string, script func(c *rawConn)) *peer {
	p := &peer{Listener: l, name: name, requests: make(chan string, 100)}
	var running sync.WaitGroup
	var mu sync.Mutex
	open := map[net.Conn]bool{}
	running.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			p.dialed.Add(1)
			mu.Lock()
			open[c] = true
			mu.Unlock()
			_ = c.SetDeadline(time.Now().Add(testTimeout))
			running.Go(func() {
				script(&rawConn{t: t, Conn: c, r: bufio.NewReader(c)})
				_ = c.Close()
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		mu.Lock()
		for c := range open {
			_ = c.Close()
		}
		mu.Unlock()
		running.Wait()
	})
	return p
}

func newPeer(t *testing.T, script func(c *rawConn)) *peer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return listenPeer(t, l, l.Addr().String(), script)
}

func newTLSPeer(t *testing.T, conf *tls.Config, script func(c *rawConn)) *peer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return listenPeer(t, tls.NewListener(l, conf), l.Addr().String(), script)
}

// peerWithResponses returns a peer that sends the given responses in order and repeats the last one. An empty response
// closes the connection. Requests are recorded in requests.
func peerWithResponses(t *testing.T, responses ...string) *peer {
	t.Helper()
	var p *peer
	var n atomic.Int32
	ready := make(chan struct{})
	p = newPeer(t, func(c *rawConn) {
		<-ready
		for {
			header, body := c.readMessage()
			if header == "" {
				return
			}
			p.requests <- header + body
			i := min(int(n.Add(1)), len(responses)) - 1
			if responses[i] == "" {
				return
			}
			c.send(responses[i])
			if endsWithClose(responses[i]) {
				return
			}
		}
	})
	close(ready)
	return p
}

// endsWithClose reports whether the connection closes after a scripted response.
func endsWithClose(response string) bool {
	lower := strings.ToLower(response)
	return strings.Contains(lower, "connection: close") ||
		(!strings.Contains(lower, "content-length:") && !strings.Contains(lower, "chunked") &&
			!strings.Contains(lower, " 204 ") && !strings.Contains(lower, " 304 "))
}

const ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// nextRequest returns the next request that the peer received.
func (p *peer) nextRequest(t *testing.T) string {
	t.Helper()
	select {
	case h := <-p.requests:
		return h
	case <-time.After(testTimeout):
		t.Fatal("nothing reached the peer")
		return ""
	}
}

// status returns a response's status line without the version.
func status(response string) string {
	line, _, _ := strings.Cut(response, "\r\n")
	return strings.TrimPrefix(line, "HTTP/1.1 ")
}

// headerValues returns the values of the named response header, joined by " | ".
func headerValues(response, name string) string {
	header, _, _ := strings.Cut(response, "\r\n\r\n")
	var all []string
	for _, line := range strings.Split(header, "\r\n") {
		if k, v, ok := strings.Cut(line, ":"); ok && strings.EqualFold(k, name) {
			all = append(all, strings.TrimSpace(v))
		}
	}
	return strings.Join(all, " | ")
}
