package proxy

import (
	"net"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/loopback"
)

// echo returns a peer that reports the client's address and then echoes each line.
func echo(t *testing.T) *peer {
	t.Helper()
	return newPeer(t, func(c *rawConn) {
		from, _, _ := net.SplitHostPort(c.RemoteAddr().String())
		c.send(from + "\n")
		for {
			line, err := c.r.ReadString('\n')
			if err != nil {
				return
			}
			c.send("<" + line)
		}
	})
}

func connectRequest(to string) string {
	return "CONNECT " + to + " HTTP/1.1\r\nHost: " + to + "\r\n\r\n"
}

// CONNECT reaches the requested server if that is allowed.
func TestConnect(t *testing.T) {
	t.Parallel()
	p := echo(t)
	_, port, _ := net.SplitHostPort(p.String())
	dead := refusingAddr(t)
	const allowed = "tunnel_allow_upstream 1; tunnel_pass;"
	for _, c := range []struct{ name, conf, rawRequest, want, log string }{
		{"connected", "location / { " + allowed + " }", connectRequest(p.String()) + "early\n", "200 OK 127.0.0.1\n<early\n", ""},
		{"for a server", allowed, connectRequest(p.String()), "200 OK 127.0.0.1\n", ""},
		{"inside if", "tunnel_allow_upstream 1; location / { if ($request_method = CONNECT) { tunnel_pass; } }",
			connectRequest(p.String()), "200 OK 127.0.0.1\n", ""},
		{"by name", "location / { tunnel_pass group; }", connectRequest("a.example:443"), "200 OK 127.0.0.1\n", ""},
		{"fixed", "location / { tunnel_pass " + p.String() + "; }", connectRequest("a.example:443"), "200 OK 127.0.0.1\n", ""},
		{"variable", "location / { tunnel_allow_upstream yes; tunnel_pass $host:" + port + "; }", connectRequest("127.0.0.1:443"), "200 OK 127.0.0.1\n", ""},
		{"non-public address", "location / { tunnel_pass; }", connectRequest(p.String()), "403 Forbidden",
			"tunnel to non-public address " + p.String() + " denied (allow it with tunnel_allow_upstream) while connecting to upstream"},
		{"not allowed", "location / { tunnel_allow_upstream 1 $arg_none; tunnel_pass; }", connectRequest(p.String()), "403 Forbidden",
			"access to the upstream server is denied while connecting to upstream"},
		{"allowed by address", "location / { tunnel_allow_upstream $inside; tunnel_pass; }", connectRequest(p.String()), "200 OK 127.0.0.1\n", ""},
		{"refused", "location / { " + allowed + " }", connectRequest(dead), "502 Bad Gateway",
			"connect() failed (111: Connection refused) while connecting to upstream"},
		{"another method", "location / { " + allowed + " }", "GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n", "405 Not Allowed", ""},
		{"no tunnel there", "location / { return 200 x; } location /t { " + allowed + " }", connectRequest(p.String()), "502 Bad Gateway", ""},
		{"a proxy there", "location / { proxy_pass http://" + p.String() + "; } location /t { " + allowed + " }",
			connectRequest(p.String()), "405 Not Allowed", ""},
		{"no tunnel at all", "location / { return 200 x; }", connectRequest(p.String()), "400 Bad Request", "client sent invalid request"},
		{"no port", allowed, connectRequest("127.0.0.1"), "400 Bad Request", "client sent invalid request"},
		{"a path", allowed, connectRequest("/"), "400 Bad Request", "client sent invalid request"},
		{"HTTP/1.0", allowed, "CONNECT " + p.String() + " HTTP/1.0\r\n\r\n", "405 Not Allowed", "client sent CONNECT method"},
		{"a body", allowed, strings.Replace(connectRequest(p.String()), "Host", "Content-Length: 1\r\nHost", 1) + "x",
			"400 Bad Request", "client sent CONNECT request with body"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := start(t, "upstream group { server "+p.String()+
				"; } geo $upstream_last_addr $inside { volatile; 127.0.0.0/8 1; } server { listen LISTEN; "+c.conf+" }")
			client := f.dial()
			client.send(c.rawRequest)
			header := client.readHeader()
			got := status(header)
			sep := " "
			for range strings.Count(c.want, "\n") {
				line, err := client.r.ReadString('\n')
				if err != nil {
					t.Fatalf("%s: %v\n%s", got, err, f.log)
				}
				got = got + sep + line
				sep = ""
			}
			if got != c.want {
				t.Errorf("got %q, want %q\n%s", got, c.want, f.log)
			}
			if (strings.Contains(header, "Content-Length") && strings.HasPrefix(got, "200")) || !strings.Contains(header, "Connection: close") {
				t.Error(header)
			}
			if c.log != "" {
				f.log.await(t, c.log)
			}
		})
	}
}

// TestTunnelDirectives sets the tunnel_* directives at the http, server and location levels.
func TestTunnelDirectives(t *testing.T) {
	t.Parallel()
	p := echo(t)
	full := loopback.HangingAddr(t).String()
	dead := refusingAddr(t)
	group := func(addr string) string {
		return "upstream u { server " + addr + " max_fails=0; server " + addr + " max_fails=0; server " + addr + " max_fails=0; } "
	}
	tries := func(response string) string { return headerValues(response, "X-Status") }
	for _, c := range []struct {
		name, more string
		values     [3]string // in http, in the server, in the location
		extract    func(response string) string
		want       [3]string
	}{
		{"tunnel_connect_timeout", group(full) + "tunnel_next_upstream off;", [3]string{"50ms", "60ms", "70ms"},
			status, [3]string{"504 Gateway Time-out", "504 Gateway Time-out", "504 Gateway Time-out"}},
		{"tunnel_next_upstream", group(dead), [3]string{"error", "off", "timeout error"}, tries, [3]string{"502, 502, 502", "502", "502, 502, 502"}},
		{"tunnel_next_upstream_tries", group(dead), [3]string{"1", "2", "0"}, tries, [3]string{"502", "502, 502", "502, 502, 502"}},
		{"tunnel_next_upstream_timeout", group(full) + "tunnel_connect_timeout 50ms;",
			[3]string{"20ms", "1m", "0"}, tries, [3]string{"504", "504, 504, 504", "504, 504, 504"}},
		{"tunnel_allow_upstream", group(p.String()) + "tunnel_next_upstream denied;",
			[3]string{"0", "1", "$arg_x"}, tries, [3]string{"403, 403, 403", "200", "403, 403, 403"}},
		{"tunnel_bind", group(p.String()), [3]string{"127.0.0.9", "off", "127.0.0.8"}, lastLine, [3]string{"127.0.0.9", "127.0.0.1", "127.0.0.8"}},
		{"tunnel_bind_dynamic", group(p.String()) + "tunnel_bind $own;",
			[3]string{"on", "off", "on"}, lastLine, [3]string{"127.0.0.7", "127.0.0.6", "127.0.0.7"}},
		{"tunnel_read_timeout", group(p.String()), [3]string{"50ms", "60ms", "70ms"}, status, [3]string{"200 OK", "200 OK", "200 OK"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := start(t, "add_header X-Status $upstream_status always; geo $upstream_last_addr $own { volatile; "+
				"default 127.0.0.6; 127.0.0.1 127.0.0.7; } "+c.more+c.name+" "+c.values[0]+"; "+
				"server { listen LISTEN; server_name a; location / { tunnel_pass u; } } "+
				"server { listen LISTEN; server_name b; "+c.name+" "+c.values[1]+"; location / { tunnel_pass u; } } "+
				"server { listen LISTEN; server_name c; "+c.name+" "+c.values[1]+"; location / { "+c.name+" "+c.values[2]+"; tunnel_pass u; } }")
			for i, host := range []string{"a", "b", "c"} {
				client := f.dial()
				client.send(connectRequest(host + ":1"))
				response := client.readHeader()
				if line, err := client.r.ReadString('\n'); err == nil && strings.HasPrefix(status(response), "200") {
					response += line
				}
				if c.name == "tunnel_read_timeout" && !client.waitClosed() {
					t.Error("the idle tunnel was not closed")
				}
				if got := c.extract(response); got != c.want[i] {
					t.Errorf("%s: got %q, want %q\n%s", host, got, c.want[i], f.log)
				}
			}
		})
	}
}

// A tunnel is closed if the server stops reading.
func TestTunnelSendTimeout(t *testing.T) {
	t.Parallel()
	p := newPeer(t, func(c *rawConn) {
		c.send("ready\n")
		<-t.Context().Done()
	})
	f := start(t, "tunnel_send_timeout 1h; server { listen LISTEN; location / { tunnel_send_timeout 50ms; tunnel_pass "+p.String()+"; } }")
	c := f.dial()
	c.send(connectRequest("a:1"))
	c.readHeader()
	chunk := make([]byte, 1<<20)
	for range 1000 {
		if _, err := c.Write(chunk); err != nil {
			return
		}
	}
	t.Error("no backpressure: a gigabyte was accepted")
}

// Access to a server and the bind address are evaluated after the server is picked.
func TestAllowAndBindArePerAttempt(t *testing.T) {
	t.Parallel()
	dead := refusingAddr(t)
	for _, family := range []string{"proxy_", "grpc_"} {
		t.Run(family, func(t *testing.T) {
			t.Parallel()
			pass := "proxy_pass http://"
			from := newPeer(t, func(c *rawConn) {
				c.readMessage()
				host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
				c.send("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n" + host)
			}).String()
			if family == "grpc_" {
				pass = "grpc_pass "
				from = grpcPeer(t).String()
			}
			set := func(directives string) string { return strings.ReplaceAll(directives, "FAMILY_", family) }
			f := start(t, set("add_header X-Status $upstream_status always; "+
				"geo $upstream_last_addr $own { volatile; default 127.0.0.6; 127.0.0.1 127.0.0.7; } "+
				"upstream u { server "+dead+" max_fails=0; server "+dead+" max_fails=0; } FAMILY_allow_upstream 0; server { listen LISTEN; "+
				"location / { "+pass+"u; } location /next { FAMILY_next_upstream denied error; "+pass+
				"u; } location /both { FAMILY_allow_upstream 1 $arg_x; "+pass+"u; } "+
				"location /bind { FAMILY_allow_upstream 1; FAMILY_bind $own; "+pass+from+
				"; } location /dynamic { FAMILY_allow_upstream 1; FAMILY_bind $own; FAMILY_bind_dynamic on; "+pass+from+"; } }"))
			for path, want := range map[string]string{"/": "403", "/next": "403, 403", "/both?x=0": "403", "/both?x=1": "502, 502"} {
				if got := headerValues(f.get(path), "X-Status"); got != want {
					t.Errorf("%s: %s, want %s", path, got, want)
				}
			}
			for path, want := range map[string]string{"/bind": "127.0.0.6", "/dynamic": "127.0.0.7"} {
				if got := f.get(path); !strings.Contains(got, want) {
					t.Errorf("%s: %s, want %s", path, got, want)
				}
			}
		})
	}
}

// Denying one client access to a server does not disable it for others.
func TestDeniedAttemptIsNotPeerFailure(t *testing.T) {
	t.Parallel()
	p := newPeer(t, func(c *rawConn) {
		c.readMessage()
		c.send("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nyes")
	}).String()
	f := start(t, "upstream u { server "+p+"; server "+p+"; } server { listen LISTEN; proxy_allow_upstream $arg_may; location / { proxy_pass http://u; } }")
	for _, c := range [][2]string{{"/", "403 Forbidden"}, {"/", "403 Forbidden"}, {"/?may=1", "200 OK"}} {
		if got := status(f.get(c[0])); got != c[1] {
			t.Errorf("%s: %s, want %s\n%s", c[0], got, c[1], f.log)
		}
	}
}

func lastLine(response string) string {
	lines := strings.Split(strings.TrimSpace(response), "\n")
	return lines[len(lines)-1]
}
