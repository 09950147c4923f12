package proxy

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestKeepalive counts the connections used by six sequential requests.
func TestKeepalive(t *testing.T) {
	t.Parallel()
	const closing = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok"
	for _, c := range []struct {
		name, upstream, location, response string
		dialed                             int32
	}{
		{"by default", "", "", ok, 1},
		{"chunked", "", "", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", 1},
		{"204", "", "", "HTTP/1.1 204 No\r\n\r\n", 1},
		{"off", "keepalive 0;", "", ok, 6},
		{"requests", "keepalive 4; keepalive_requests 2;", "", ok, 3},
		{"time", "keepalive 4; keepalive_time 1ms;", "", ok, 6},
		{"the peer closes", "", "", closing, 6},
		{"the peer keeps it for an hour", "", "", "HTTP/1.1 200 OK\r\nKeep-Alive: max=9, Timeout=3600\r\nContent-Length: 2\r\n\r\nok", 1},
		{"HTTP/1.0", "", "proxy_http_version 1.0;", "HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok", 6},
		{"HTTP/1.0, answered by 1.1", "", "proxy_http_version 1.0; proxy_set_header Connection '';", ok, 6},
		{"HTTP/1.0, kept", "", `proxy_http_version 1.0; proxy_set_header Connection "keep-alive";`,
			"HTTP/1.0 200 OK\r\nConnection: keep-alive\r\nContent-Length: 2\r\n\r\nok", 1},
		{"bytes after the response", "", "", ok + "x", 6},
		{"a body where none may be", "", "", "HTTP/1.1 204 No\r\nContent-Length: 2\r\n\r\n", 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.name == "time" {
				testtier.Slow(t)
			}
			t.Parallel()
			p := newPeer(t, func(cl *rawConn) {
				for header, _ := cl.readMessage(); header != ""; header, _ = cl.readMessage() {
					if c.name == "time" {
						<-time.After(2 * time.Millisecond)
					}
					cl.send(c.response)
				}
			})
			f := start(t, "upstream u { server "+p.String()+"; "+c.upstream+" } server { listen LISTEN; location / { proxy_pass http://u; "+c.location+" } }")
			for range 6 {
				if s := status(f.get("/")); !strings.HasPrefix(s, "20") {
					t.Fatalf("%s\n%s", s, f.log)
				}
			}
			if n := p.dialed.Load(); n != c.dialed {
				t.Errorf("%d connections, want %d", n, c.dialed)
			}
		})
	}
}

// A connection that has been idle too long is closed.
func TestKeepaliveTimeout(t *testing.T) {
	t.Parallel()
	ended := make(chan bool, 1)
	p := newPeer(t, func(c *rawConn) {
		c.readMessage()
		c.send(ok)
		ended <- c.waitClosed()
	})
	f := start(t, "upstream u { server "+p.String()+"; keepalive 2; keepalive_timeout 10ms; } server { listen LISTEN; location / { proxy_pass http://u; } }")
	f.get("/")
	if !<-ended {
		t.Error("the connection stays open")
	}
}

// A POST whose body is sent after its header never gets a connection that the peer has closed, even one used a moment
// ago.
func TestKeepaliveSkipsClosedConn(t *testing.T) {
	t.Parallel()
	closed := make(chan struct{})
	p := newPeer(t, func(c *rawConn) {
		header, _ := c.readMessage()
		c.send(ok)
		if strings.HasPrefix(header, "GET") {
			_ = c.Close()
			closed <- struct{}{}
		}
	})
	f := startProxyTo(t, p, "")
	for range 5 {
		f.get("/")
		<-closed
		s := f.roundTrip("POST / HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: 30000\r\n\r\n" + strings.Repeat("x", 30000))
		if !strings.HasPrefix(s, "HTTP/1.1 200") {
			t.Fatalf("%s\n%s", clip(s), f.log)
		}
	}
}

// Data that a peer sends on an idle connection never becomes a response.
func TestKeepaliveIgnoresUnsolicitedData(t *testing.T) {
	t.Parallel()
	const long = "HTTP/1.1 200 OK\r\nContent-Length: 60000\r\n\r\n"
	for _, c := range []struct{ name, method, response string }{
		{"after a short body", "GET", ok},
		{"as the body of HEAD", "HEAD", long},
		{"after a spliced body", "GET", long + strings.Repeat("x", 60000)},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			first := make(chan *rawConn, 1)
			p := newPeer(t, func(cl *rawConn) {
				for header, _ := cl.readMessage(); header != ""; header, _ = cl.readMessage() {
					if strings.Contains(header, "/first") {
						cl.send(c.response)
						first <- cl
					} else {
						cl.send(ok)
					}
				}
			})
			f := startProxyTo(t, p, "")
			f.roundTrip(c.method + " /first HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
			(<-first).send("HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n")
			if s := status(f.get("/")); s != "200 OK" {
				t.Error(s)
			}
		})
	}
}

// Idle connections survive a reload, except those to removed servers.
func TestKeepaliveReload(t *testing.T) {
	t.Parallel()
	p := peerWithResponses(t, ok)
	other := peerWithResponses(t, ok)
	conf := func(to *peer) string {
		return "upstream u { server " + to.String() + "; } server { listen LISTEN; location / { proxy_pass http://u; } }"
	}
	f := start(t, conf(p))
	f.get("/")
	f.reload(conf(p))
	f.get("/")
	if n := p.dialed.Load(); n != 1 {
		t.Errorf("%d connections", n)
	}
	f.reload(conf(other))
	f.get("/")
	if n := len(other.requests); n != 1 {
		t.Errorf("%d requests to the new server", n)
	}
}

// TestUnixPeer covers Unix socket upstreams named directly, in an upstream block and by variables.
func TestUnixPeer(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "peer.sock")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	heads := make(chan string, 8)
	listenPeer(t, l, path, func(c *rawConn) {
		for header, _ := c.readMessage(); header != ""; header, _ = c.readMessage() {
			heads <- header
			c.send(ok)
		}
	})
	f := start(t, strings.ReplaceAll(`upstream u { server unix:PATH; }
		server { listen LISTEN;
			add_header X-U $upstream_addr;
			location /direct/ { proxy_pass http://unix:PATH; }
			location /uri/ { proxy_pass http://unix:PATH:/new/; }
			location /group/ { proxy_pass http://u; }
			location /var/ { set $p PATH; proxy_pass http://unix:$p:/v$request_uri; }
		}`, "PATH", path))
	for _, c := range []struct{ in, line, host string }{
		{"/direct/a", "GET /direct/a HTTP/1.1", "localhost"},
		{"/uri/a", "GET /new/a HTTP/1.1", "localhost"},
		{"/group/a", "GET /group/a HTTP/1.1", "u"},
		{"/var/a", "GET /v/var/a HTTP/1.1", "localhost"},
	} {
		response := f.get(c.in)
		if status(response) != "200 OK" || headerValues(response, "X-U") != "unix:"+path {
			t.Errorf("%s: %s %s\n%s", c.in, status(response), headerValues(response, "X-U"), f.log)
			continue
		}
		header := <-heads
		if line, _, _ := strings.Cut(header, "\r\n"); line != c.line || headerValues(header, "Host") != c.host {
			t.Errorf("%s: %q, Host %q", c.in, line, headerValues(header, "Host"))
		}
	}
}
