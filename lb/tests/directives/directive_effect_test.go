package directives

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// Each block logs to its own file, or to that of the enclosing block.
func TestErrorLogOfEachBlock(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.Load(t, b, `events {} http { error_log http.log error; access_log off;
		server { listen 127.0.0.1:8080; location / { root html; } location /quiet { log_not_found off; root html; } }
		server { listen 127.0.0.1:8081; error_log server.log error; log_not_found off;
			location / { root html; }
			location /loud { log_not_found on; root html; }
			location /own { error_log location.log error; log_not_found on; root html; } } }`)
	for _, c := range []struct{ addr, path string }{
		{fixture.Addr, "/a"}, {fixture.Addr, "/quiet"}, {"127.0.0.1:8081", "/b"}, {"127.0.0.1:8081", "/loud"}, {"127.0.0.1:8081", "/own"},
	} {
		if r := b.Get(c.addr, c.path); r.Status != 404 {
			t.Error(c.path, r)
		}
	}
	for name, want := range map[string]string{"http": "/a", "server": "/loud", "location": "/own"} {
		lines := lbtest.FileLog(b.Dir+"/"+name+".log").AwaitLines(t, 1)
		if len(lines) != 1 || !strings.Contains(lines[0], "html"+want+`" failed (2: No such file or directory)`) {
			t.Errorf("%s.log: %q", name, lines)
		}
	}
}

// A client that does not read its response is disconnected.
func TestSendTimeout(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	b.Write("html/big", strings.Repeat("x", 16<<20))
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, strings.Repeat("x", 16<<20)) })
	fixture.Load(t, b, fixture.Site(`send_timeout 1h; reset_timedout_connection on;
		location / { send_timeout 50ms; root html; } location /up { send_timeout 50ms; proxy_pass http://`+be.Addr()+`; }`))
	for i, path := range []string{"/big", "/up"} {
		c := b.Dial(fixture.Addr)
		c.Send("GET " + path + " HTTP/1.1\r\nHost: a\r\n\r\n")
		if line := b.Access.AwaitLines(t, i+1)[i]; !strings.Contains(line, path+` HTTP/1.1" 200 `) || strings.Contains(line, " 16777216 ") {
			t.Error(line)
		}
		if _, err := io.Copy(io.Discard, c); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s: the connection has ended with %v", path, err)
		}
	}
	if log := b.Errors.String(); strings.Count(log, "client timed out (110: Connection timed out) while sending to client") != 2 {
		t.Error(log)
	}
}

// client_body_timeout ends with the body: the connection stays open even if the response takes longer.
func TestBodyTimeoutEndsWithBody(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if c.Method == "POST" {
			<-time.After(2200 * time.Millisecond)
		}
		c.Respond(200, c.Method)
	})
	b := lbtest.Start(t, fixture.Site("client_body_timeout 2s; location / { proxy_pass http://"+be.Addr()+"; }"))
	c := b.Dial(fixture.Addr)
	c.Send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
	c.Expect("HTTP/1.1 100 Continue\r\n\r\n")
	c.Send("hi")
	if first, second := c.ReadResponse(), c.Do("GET / HTTP/1.1\nHost: a"); first.Body != "POST" || second.Body != "GET" {
		t.Error(first, second)
	}
}

// $upstream_bytes_sent includes the body of a failed attempt.
func TestBytesSentIncludesFailedAttempt(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, (*lbtest.Call).Close)
	b := lbtest.Start(t, fixture.Site("add_header X-Sent $upstream_bytes_sent always; location / { proxy_pass http://"+be.Addr()+"; }"))
	c := b.Dial(fixture.Addr)
	c.Send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 200000\r\n\r\n" + strings.Repeat("x", 200_000))
	r := c.ReadResponse()
	if sent, _ := strconv.Atoi(r.Header("X-Sent")); r.Status != 502 || sent < 200_000 {
		t.Error(r)
	}
}

// proxy_socket_keepalive and its gRPC and tunnel variants start the kernel's keepalive timer on the upstream
// connection.
func TestSocketKeepalive(t *testing.T) {
	t.Parallel()
	arrived := make(chan net.Conn)
	answer := make(chan bool)
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		arrived <- c.Conn
		<-answer
		c.Respond(200, "")
	})
	b := lbtest.Start(t, fixture.Site("location /on { proxy_socket_keepalive on; proxy_pass http://"+be.Addr()+"; }"+
		"location /off { proxy_pass http://"+be.Addr()+"; }"))
	for path, want := range map[string]string{"/on": "02", "/off": "00"} {
		c := b.Dial(fixture.Addr)
		c.Send("GET " + path + " HTTP/1.1\r\nHost: a\r\n\r\n")
		conn := <-arrived
		lbtest.Await(t, func() bool { return socketTimer(t, conn) == want },
			func() string { return path + ": timer " + socketTimer(t, conn) })
		answer <- true
		if r := c.ReadResponse(); r.Status != 200 {
			t.Error(r)
		}
	}
	var p http.Protocols
	p.SetUnencryptedHTTP2(true)
	multiplexed := httptest.NewUnstartedServer(http.NotFoundHandler())
	multiplexed.Config.Protocols = &p
	multiplexed.Config.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			arrived <- conn
		}
	}
	multiplexed.Start()
	t.Cleanup(multiplexed.Close)
	to := multiplexed.Listener.Addr().String()
	b = lbtest.Start(t, fixture.Site("location /on { grpc_socket_keepalive on; grpc_pass "+to+"; } location /off { grpc_pass "+to+"; }"))
	for path, want := range map[string]string{"/on": "02", "/off": "00"} {
		c := b.Dial(fixture.Addr)
		c.Send("GET " + path + " HTTP/1.1\r\nHost: a\r\n\r\n")
		conn := <-arrived
		if r := c.ReadResponse(); r.Status != 404 {
			t.Error(r)
		}
		lbtest.Await(t, func() bool { return socketTimer(t, conn) == want },
			func() string { return path + ": timer " + socketTimer(t, conn) })
	}
	b = lbtest.Start(t, "events {} http { server { listen 127.0.0.1:8080; server_name on; tunnel_socket_keepalive on; tunnel_pass "+to+"; } "+
		"server { listen 127.0.0.1:8080; server_name off; tunnel_pass "+to+"; } }")
	for host, want := range map[string]string{"on": "02", "off": "00"} {
		b.Dial(fixture.Addr).Send("CONNECT " + host + ":1 HTTP/1.1\r\nHost: a\r\n\r\n")
		conn := <-arrived
		lbtest.Await(t, func() bool { return socketTimer(t, conn) == want },
			func() string { return host + ": timer " + socketTimer(t, conn) })
	}
}

// socketTimer returns the kind of timer running on the remote socket of an IPv4 connection.
func socketTimer(t *testing.T, conn net.Conn) string {
	t.Helper()
	address := func(a net.Addr) string {
		p := netip.MustParseAddrPort(a.String())
		ip := p.Addr().As4()
		return fmt.Sprintf("%02X%02X%02X%02X:%04X", ip[3], ip[2], ip[1], ip[0], p.Port())
	}
	local := address(conn.RemoteAddr())
	remote := address(conn.LocalAddr())
	table, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(table), "\n") {
		if f := strings.Fields(line); len(f) > 5 && f[1] == local && f[2] == remote {
			timer, _, _ := strings.Cut(f[5], ":")
			return timer
		}
	}
	return "none"
}
