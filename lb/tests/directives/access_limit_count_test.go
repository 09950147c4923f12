package directives

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestLimitConnUntilTheEnd checks that a request counts exactly until it ends, whatever it waits for.
func TestLimitConnUntilTheEnd(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]string{
		"in flight":      "GET /wait HTTP/1.1\r\nHost: a\r\n\r\n",
		"body to come":   "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 10\r\n\r\nhello",
		"websocket":      "GET /switch HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n",
		"stream":         "",
		"stream, tunnel": "",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			be := lbtest.StartBackend(t, func(c *lbtest.Call) {
				switch c.Target {
				case "/wait":
					c.Hang()
				case "/switch":
					c.Send("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: " + c.Header("Upgrade") + "\r\n\r\n")
					c.Hang()
				default:
					c.Respond(200, "ok")
				}
			})
			b := fixture.StartH2(t, `limit_conn one 2; location /other { limit_conn one 1; proxy_pass http://`+be.Addr()+`; } location / { proxy_pass http://`+be.Addr()+`;
				proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; } } limit_conn_zone $server_port zone=one:32k; server { listen 127.0.0.1:8081;`)
			c := b.Dial(fixture.Addr)
			if request != "" {
				c.Send(request)
			} else {
				f := fixture.NewFramer(t, c)
				if name == "stream" {
					f.SendHeaders(1, true, "GET /wait")
				} else {
					f.SendHeaders(1, false, "CONNECT /switch", ":protocol: websocket")
				}
				lbtest.Await(t, func() bool { return b.Get(fixture.Addr, "/other").Status == 503 }, func() string { return "the first stream does not count" })
				f.SendHeaders(3, true, "GET /other")
				if got := f.ReadResponse(3); !strings.HasPrefix(got, "503 ") {
					t.Errorf("another stream: %s", got)
				}
			}
			lbtest.Await(t, func() bool { return b.Get(fixture.Addr, "/other").Status == 503 }, func() string { return "the request does not count" })
			c.Close()
			lbtest.Await(t, func() bool { return b.Get(fixture.Addr, "/other").Status == 200 }, func() string { return "the request is still counted" })
		})
	}
}

// TestDisconnectWhileDelayed checks that a client disconnect ends a limit_req delay.
func TestDisconnectWhileDelayed(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := fixture.StartH2(t, `limit_req zone=one burst=5; location / { proxy_pass http://`+be.Addr()+`; } }
		limit_req_zone $http_x zone=one:32k rate=1r/m; server { listen 127.0.0.1:8081;`)
	rawRequest := "GET / HTTP/1.1\r\nHost: a\r\nX: 1\r\n\r\n"
	c := b.Dial(fixture.Addr)
	c.Send(rawRequest)
	if r := c.ReadResponse(); r.Status != 200 {
		t.Fatal(r)
	}
	c.Send(rawRequest)
	b.Errors.Await(t, "[warn] 1#1: *1 delaying request, excess: ")
	c.Close()
	b.Errors.Await(t, "[info] 1#1: *1 client prematurely closed connection, client: 127.0.0.1")
	f := fixture.NewFramer(t, b.Dial(fixture.Addr))
	f.SendHeaders(1, true, "GET /", "x: 1")
	b.Errors.Await(t, "[warn] 1#1: *2 delaying request, excess: ")
	f.Send(string(http2.AppendRSTStream(nil, 1, http2.Cancel)))
	for i, line := range b.Access.AwaitLines(t, 3) {
		if want := []string{"|200|", "|499|", "|499|"}[i]; !strings.Contains(line, want) {
			t.Error(line)
		}
	}
	if n := len(be.Calls()); n != 1 {
		t.Errorf("the upstream got %d requests, want 1", n)
	}
}

// TestLimitsOutliveReload checks that counters survive a reload as long as the zone's definition is unchanged.
func TestLimitsOutliveReload(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	conf := func(key, size, rate string) string {
		return `events {} http { limit_req_zone ` + key + ` zone=one:` + size + ` rate=` + rate + `;
			server { listen 127.0.0.1:8080; location / { limit_req zone=one; proxy_pass http://` + be.Addr() + `; } } }`
	}
	b := lbtest.Start(t, conf("$host", "32k", "1r/m"))
	for _, step := range []struct {
		conf string
		want int
	}{
		{"", 200}, {"", 503}, {conf("$host", "32k", "2r/m"), 503}, {conf("$host", "64k", "2r/m"), 200}, {"", 503},
		{conf("$host$uri", "64k", "2r/m"), 200}, {"", 503},
	} {
		if step.conf != "" {
			fixture.Reload(t, b, step.conf)
		}
		if r := b.Get(fixture.Addr, "/"); r.Status != step.want {
			t.Errorf("%s: %d, want %d", step.conf, r.Status, step.want)
		}
	}
}

// TestLimitConnOfMirrors checks that a mirrored request counts until it gets its response.
func TestLimitConnOfMirrors(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	b := lbtest.Start(t, `events {} http { limit_conn_zone $server_port zone=one:32k; server { listen 127.0.0.1:8080; root html;
		location / { mirror /copy; } location /copy { internal; limit_conn one 1; proxy_pass http://`+be.Addr()+`; } } }`)
	lbtest.Await(t, func() bool { b.Get(fixture.Addr, "/"); return len(be.Calls()) > 2 }, func() string { return "the first copy is still counted" })
}
