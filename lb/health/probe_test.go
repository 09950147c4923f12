package health

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/variable"
)

// startServer runs a server that calls handle for each connection and counts the connections.
func startServer(t *testing.T, handle func(c net.Conn)) (addr netip.AddrPort, conns *atomic.Int32) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	conns = new(atomic.Int32)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			conns.Add(1)
			go func() {
				defer c.Close()
				handle(c)
			}()
		}
	}()
	return ln.Addr().(*net.TCPAddr).AddrPort(), conns
}

// readHeader reads a request header.
func readHeader(r *bufio.Reader) (head string, err error) {
	for !strings.HasSuffix(head, "\r\n\r\n") {
		line, err := r.ReadString('\n')
		if err != nil {
			return head, err
		}
		head += line
	}
	return head, nil
}

// respondWith returns a handler that sends a fixed response and closes the connection.
func respondWith(response string) func(net.Conn) {
	return func(c net.Conn) {
		if _, err := readHeader(bufio.NewReader(c)); err == nil {
			_, _ = io.WriteString(c, response)
		}
	}
}

// proberWithMatch returns a prober for a match block with the given tests.
func proberWithMatch(t *testing.T, tests string) *HTTPProber {
	t.Helper()
	return proberForLocation(t, tests, "proxy_pass http://127.0.0.1; proxy_set_header Host u;", false)
}

// proberForLocation is like proberWithMatch for a location with the given directives.
func proberForLocation(t *testing.T, tests, location string, keep bool) *HTTPProber {
	t.Helper()
	text := "http { match m { " + tests + " } server { location / { " + location + " } } }"
	if tests == "" {
		text = "http { server { location / { " + location + " } } }"
	}
	conf, err := config.Load(config.Options{File: "/m.conf", ReadFile: func(name string) ([]byte, error) {
		if name != "/m.conf" {
			return nil, fs.ErrNotExist
		}
		return []byte(text), nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	table := variable.NewTable()
	request.AddVariables(table, request.ProcessInfo{})
	proxy.AddVariables(table)
	var match *config.Match // nil selects the default match
	if tests != "" {
		match = conf.HTTP.Matches[0]
	}
	var answer ResponseMatcher
	answer, err = NewMatch(table, match)
	if err != nil {
		t.Fatal(err)
	}
	at := conf.HTTP.Servers[0].Locations[0]
	h, err := proxy.New(at, &proxy.CompileEnv{VarTable: table, FindFixedTarget: func(*config.ProxyPass) (*proxy.Target, error) { return &proxy.Target{}, nil }})
	if err != nil {
		t.Fatal(err)
	}
	o := proxy.ProbeOptions{Request: &request.Request{}, KeepAlive: keep, ReadBody: answer.WantsBody()}
	line := "GET / HTTP/1.1\r\n"
	if at.Proxy.Kind == config.KindGRPC {
		line = "POST " + GRPCCheckPath + " HTTP/1.1\r\n"
		o.Body = GRPCCheckBody("app.Store")
		o.ReadBody = true
		o.Headers = [][2]string{{"Content-Type", "application/grpc"}, {"TE", "trailers"}}
	}
	r := o.Request
	r.Reset(&client.ConnInfo{}, table.NumSlots())
	r.Header.Reset([]byte(line))
	r.Method.End = uint32(strings.IndexByte(line, ' '))
	r.Target = request.Span{Off: r.Method.End + 1, End: uint32(strings.LastIndexByte(line, ' '))}
	r.MethodID = request.LookupMethodID([]byte(line[:r.Method.End]))
	p, err := h.Source.(*proxy.Fetcher).Probe(o)
	if err != nil {
		t.Fatal(err)
	}
	return &HTTPProber{Client: p, NumVariableSlots: table.NumSlots(), Matcher: answer}
}

// endpointAt returns the endpoint for a server address.
func endpointAt(t *testing.T, addr upstream.Addr, c *Check) *ProbeEndpoint {
	t.Helper()
	pool, err := upstream.NewPool(upstream.Config{
		Key:     "u",
		Servers: []upstream.Server{{Name: "s", ServerParams: config.ServerParams{Weight: 1}, Addrs: []upstream.Addr{addr}}},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	p := newProbeEndpoint(pool.Peers()[0], c)
	t.Cleanup(p.close)
	return p
}

const (
	ok   = "HTTP/1.1 200 OK\r\n"
	html = ok + "Content-Type: text/html; charset=utf-8\r\nX-A: one\r\nX-A: two\r\nContent-Length: 11\r\n\r\nHello world"
)

// TestMatch probes servers that respond immediately and close.
func TestMatch(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		tests, response string
		want            string
	}{
		// Without a match block.
		{"", html, ""},
		{"", ok + "\r\n", ""},
		{"", "HTTP/1.1 301 Moved\r\nLocation: http://other/\r\n\r\n", ""},
		{"", "HTTP/1.1 399 Odd\r\n\r\n", ""},
		{"", "HTTP/1.1 400 Bad\r\n\r\n", "status: 400"},
		{"", "HTTP/1.1 500 Error\r\nContent-Length: 3\r\n\r\nabc", "status: 500"},
		{"", "HTTP/1.1 101 Switching\r\n\r\n", "status: 101"},
		{"", "HTTP/1.1 100 Continue\r\n\r\n" + html, ""},
		{"", "HTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\n" + "HTTP/1.1 503 Busy\r\n\r\n", "status: 503"},
		{"", strings.Repeat("HTTP/1.1 100 Continue\r\n\r\n", 1000), "malformed: upstream sent too many interim responses"},
		// The example from the guide.
		{`status 200; header Content-Type ~ text/html; body ~ "Hello world";`, html, ""},
		{`status 200; header Content-Type ~ text/html; body ~ "Hello world";`, ok + "Content-Type: text/plain\r\n\r\nHello world", "header: Content-Type"},
		{`status 200; header Content-Type ~ text/html; body ~ "Hello World";`, html, "body: match failed on the first 11 bytes"},
		// Status lists.
		{`status 200 204;`, "HTTP/1.1 204 No Content\r\n\r\n", ""},
		{`status 200 204;`, "HTTP/1.1 206 Partial\r\n\r\n", "status: 206"},
		{`status 200-299 304;`, "HTTP/1.1 304 Not Modified\r\n\r\n", ""},
		{`status 200-299 304;`, "HTTP/1.1 300 Choices\r\n\r\n", "status: 300"},
		{`status ! 500-599;`, "HTTP/1.1 499 Odd\r\n\r\n", ""},
		{`status ! 301 302;`, "HTTP/1.1 302 Found\r\n\r\n", "status: 302"},
		{`body ~ x;`, "HTTP/1.1 500 Error\r\nContent-Length: 1\r\n\r\nx", ""}, // without a status test, any status passes
		// Headers: names are case-insensitive, values are not.
		{`header x-a;`, html, ""},
		{`header X-B;`, html, "header: X-B"},
		{`header ! X-B;`, html, ""},
		{`header ! X-A;`, html, "header: X-A"},
		{`header X-A = two;`, html, ""},
		{`header X-A = TWO;`, html, "header: X-A"},
		{`header X-A != three;`, html, ""},
		{`header X-A != two;`, html, "header: X-A"},
		{`header X-B != two;`, html, "header: X-B"},
		{`header X-A ~ ^t;`, html, ""},
		{`header X-A ~ ^T;`, html, "header: X-A"},
		{`header X-A !~ three;`, html, ""},
		{`header X-A !~ one;`, html, "header: X-A"},
		{`header X-B !~ one;`, html, "header: X-B"},
		// Bodies of all kinds.
		{`body ~ world$;`, ok + "Transfer-Encoding: chunked\r\n\r\n6\r\nHello \r\n5\r\nworld\r\n0\r\n\r\n", ""},
		{`body ~ world;`, ok + "\r\nHello world", ""}, // delimited by connection close
		{`body ~ world;`, "HTTP/1.0 200 OK\r\n\r\nHello world", ""},
		{`body !~ error;`, html, ""},
		{`body !~ world;`, html, "body: match failed on the first 11 bytes"},
		{`body ~ x;`, ok + "Content-Length: 0\r\n\r\n", "body: match failed on the first 0 bytes"},
		{`body ~ Hello;`, ok + "Content-Length: 20\r\n\r\nHello", "closed"},
		{`body ~ Hello;`, ok + "Transfer-Encoding: chunked\r\n\r\n5\r\nHello\r\n", "closed"},
		{`body ~ Hello;`, ok + "Transfer-Encoding: chunked\r\n\r\nzz\r\nHello\r\n", "malformed: upstream sent invalid chunked response: invalid chunk size"},
		{`body ~ ^(?=Hello);`, html, ""}, // an expression that needs backtracking
		// Response variables.
		{`require $upstream_http_x_a;`, html, ""},
		{`require $upstream_http_x_b;`, html, "require: $upstream_http_x_b"},
		{`require $upstream_http_x_a $upstream_http_x_load;`, ok + "X-A: 1\r\nX-Load: 0\r\n\r\n", "require: $upstream_http_x_load"},
		{`header X-A ~ (?<which>two); require $which;`, html, ""},
		{`require $upstream_status $upstream_addr $upstream_response_time;`, html, ""},
		// Missing or malformed responses.
		{"", "", "closed"},
		{"", "HTTP/1.1 200", "closed"},
		{"", "SSH-2.0-OpenSSH_9.6\r\n", "malformed: upstream sent no valid HTTP/1.0 header"},
		{"", "HTTP/1.1 2x0 OK\r\n\r\n", "malformed: upstream sent no valid HTTP/1.0 header"},
		{"", ok + "X-A 1\r\n\x00\r\n\r\n", "malformed: upstream sent invalid header"},
		{"", ok + "Content-Length: 1\r\nContent-Length: 2\r\n\r\n", "malformed: upstream sent invalid \"Content-Length\" header"},
		{"", ok + "X-A: " + strings.Repeat("a", 8000) + "\r\n\r\n", "malformed: upstream sent too big header"},
	} {
		addr, _ := startServer(t, respondWith(tt.response))
		f := proberWithMatch(t, tt.tests).Probe(t.Context(), endpointAt(t, upstream.Addr{AddrPort: addr}, &Check{}))
		got := f.describe()
		if f.Passed() {
			got = ""
		}
		if got != tt.want && (!strings.HasPrefix(tt.want, "malformed") || !strings.HasPrefix(got, tt.want)) {
			t.Errorf("match { %s } of %.60q: %q, want %q", tt.tests, tt.response, got, tt.want)
		}
	}
}

// TestProbeConnectionErrors probes servers that misbehave at the connection level.
func TestProbeConnectionErrors(t *testing.T) {
	t.Parallel()
	hang := func(c net.Conn) { _, _ = io.Copy(io.Discard, c) }
	trickle := func(begin string) func(net.Conn) {
		return func(c net.Conn) {
			_, _ = readHeader(bufio.NewReader(c))
			if _, err := io.WriteString(c, begin); err != nil {
				return
			}
			tick := time.NewTicker(20 * time.Millisecond)
			defer tick.Stop()
			for range tick.C {
				if _, err := io.WriteString(c, "a"); err != nil {
					return
				}
			}
		}
	}
	for name, tt := range map[string]struct {
		treat func(net.Conn)
		tests string
		want  string
	}{
		"silent":               {hang, "", "timeout"},
		"trickles the headers": {trickle(ok + "X-A: "), "", "timeout"},
		"trickles a body":      {trickle(ok + "\r\n"), "body ~ b;", "timeout"},
		"trickles chunks":      {trickle(ok + "Transfer-Encoding: chunked\r\n\r\n1;"), "body ~ b;", "timeout"},
		"an unchecked body":    {trickle(ok + "\r\n"), "", ""},
		"resets at once":       {func(c net.Conn) { _ = c.(*net.TCPConn).SetLinger(0) }, "", "closed"},
		"resets after the headers": {func(c net.Conn) {
			respondWith(ok + "Content-Length: 9\r\n\r\nab")(c)
			_ = c.(*net.TCPConn).SetLinger(0)
		}, "body ~ a;", "closed"},
		"closes without a response": {func(net.Conn) {}, "", "closed"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr, _ := startServer(t, tt.treat)
			timeout := "30s"
			if tt.want == "timeout" {
				timeout = "1s"
			}
			q := proberForLocation(t, tt.tests, "proxy_pass http://127.0.0.1; proxy_read_timeout "+timeout+";", false)
			f := q.Probe(t.Context(), endpointAt(t, upstream.Addr{AddrPort: addr}, &Check{}))
			if got := f.Reason.String(); got != tt.want && !(f.Passed() && tt.want == "") {
				t.Errorf("%s, want %s", f.describe(), tt.want)
			}
		})
	}
}

// TestProbeUnreachable probes addresses without a server.
func TestProbeUnreachable(t *testing.T) {
	t.Parallel()
	for want, addr := range map[string]upstream.Addr{
		"connect() failed (111: Connection refused)":      {AddrPort: loopback.RefusingAddr(t)},
		"connect() failed (2: No such file or directory)": {Path: filepath.Join(t.TempDir(), "none")},
		"connect() failed (101: Network is unreachable)":  {AddrPort: netip.MustParseAddrPort("224.0.0.1:80")}, // TCP does not support multicast
	} {
		f := proberWithMatch(t, "").Probe(t.Context(), endpointAt(t, addr, &Check{}))
		if got := f.describe(); got != want {
			t.Errorf("%s: %s", want, got)
		}
	}
}

// An endless response body is read only up to the limit.
func TestProbeEndlessBody(t *testing.T) {
	t.Parallel()
	for begin, tests := range map[string]string{
		ok + "\r\n": "body ~ nothing;", ok + "Content-Length: 99999999999\r\n\r\n": "body !~ nothing;",
	} {
		sent := make(chan int, 1)
		addr, _ := startServer(t, func(c net.Conn) {
			_ = c.(*net.TCPConn).SetWriteBuffer(64 << 10)
			_, _ = readHeader(bufio.NewReader(c))
			n, _ := io.WriteString(c, begin)
			for chunk := make([]byte, 16<<10); ; {
				m, err := c.Write(chunk)
				n += m
				if err != nil {
					sent <- n
					return
				}
			}
		})
		q := proberWithMatch(t, tests)
		f := q.Probe(t.Context(), endpointAt(t, upstream.Addr{AddrPort: addr}, &Check{}))
		if strings.Contains(tests, "!") != f.Passed() || (!f.Passed() && f.Detail != "match failed on the first 262144 bytes") {
			t.Errorf("%s: %s", tests, f.describe())
		}
		if n := <-sent; n > 16<<20 { // mostly socket buffers on both ends
			t.Errorf("the server could send %d bytes", n)
		}
	}
}

// Probes reuse a connection for keepalive_time, and a stale connection does not count against the peer.
func TestProbeKeepalive(t *testing.T) {
	t.Parallel()
	keep := func(c net.Conn) {
		r := bufio.NewReader(c)
		for range 3 {
			if _, err := readHeader(r); err != nil {
				return
			}
			_, _ = io.WriteString(c, html)
		}
	}
	for _, tt := range []struct {
		keep  time.Duration
		tests string
		conns int32 // for eight probes
	}{
		{0, "", 8},
		{time.Hour, "", 3},
		{time.Hour, `body ~ "Hello world";`, 3},
		{time.Nanosecond, "", 8},
	} {
		addr, conns := startServer(t, keep)
		q := proberForLocation(t, tt.tests, "proxy_pass http://127.0.0.1;", tt.keep > 0)
		p := endpointAt(t, upstream.Addr{AddrPort: addr}, &Check{KeepaliveTime: tt.keep})
		for i := range 8 {
			if f := q.Probe(t.Context(), p); !f.Passed() {
				t.Errorf("probe %d: %s", i, f.describe())
			}
		}
		if n := conns.Load(); n != tt.conns {
			t.Errorf("keepalive_time %s: %d connections, want %d", tt.keep, n, tt.conns)
		}
	}
}

// TestProbePort probes a port other than the peer's.
func TestProbePort(t *testing.T) {
	t.Parallel()
	addr, conns := startServer(t, respondWith(html))
	p := endpointAt(t, upstream.Addr{AddrPort: netip.AddrPortFrom(addr.Addr(), 1)}, &Check{Port: addr.Port()})
	if f := proberWithMatch(t, "").Probe(t.Context(), p); !f.Passed() || conns.Load() != 1 {
		t.Errorf("%s, %d connections", f.describe(), conns.Load())
	}
}

// TestProbeTLS covers a successful handshake, an untrusted certificate and a server without TLS.
func TestProbeTLS(t *testing.T) {
	t.Parallel()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "app.example")
	if err != nil {
		t.Fatal(err)
	}
	other, err := selfsigned.Generate(selfsigned.ECDSA, "app.example")
	if err != nil {
		t.Fatal(err)
	}
	trusted := filepath.Join(t.TempDir(), "trusted.pem")
	if err := os.WriteFile(trusted, other.Certificate, 0o600); err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	secure, _ := startServer(t, func(c net.Conn) {
		respondWith(html)(tls.Server(c, &tls.Config{Certificates: []tls.Certificate{certificate}}))
	})
	plain, _ := startServer(t, func(c net.Conn) { _, _ = io.WriteString(c, html) })
	silent, _ := startServer(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	for _, tt := range []struct {
		addr   netip.AddrPort
		verify bool
		want   FailureReason
	}{
		{secure, false, ReasonNone}, {secure, true, ReasonTLS}, {plain, false, ReasonTLS}, {silent, false, ReasonTimeout},
	} {
		location := "proxy_pass https://app.example; proxy_read_timeout 1s;"
		if tt.verify {
			location += "proxy_ssl_verify on; proxy_ssl_trusted_certificate " + trusted + ";"
		}
		f := proberForLocation(t, "", location, false).Probe(t.Context(), endpointAt(t, upstream.Addr{AddrPort: tt.addr}, &Check{}))
		if f.Reason != tt.want {
			t.Errorf("%s, want %s", f.describe(), tt.want)
		}
	}
}

// Closing the checker leaves no probe waiting.
func TestProbeStopsOnContextCancel(t *testing.T) {
	t.Parallel()
	probed := make(chan struct{})
	addr, _ := startServer(t, func(c net.Conn) {
		_, _ = readHeader(bufio.NewReader(c))
		close(probed)
		_, _ = io.Copy(io.Discard, c)
	})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-probed
		cancel()
	}()
	if f := proberWithMatch(t, "").Probe(ctx, endpointAt(t, upstream.Addr{AddrPort: addr}, &Check{})); f.Passed() {
		t.Error("passed")
	}
}

func TestReasonOfErrors(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]string{
		syscall.ECONNRESET: "closed: 104: Connection reset by peer", io.EOF: "closed", syscall.EHOSTUNREACH: "unreachable: 113: No route to host",
	} {
		if got := (ProbeResult{Reason: failureReasonOf(err), Detail: failureDetailOf(err)}).describe(); got != want {
			t.Errorf("%v: %s, want %s", err, got, want)
		}
	}
}
