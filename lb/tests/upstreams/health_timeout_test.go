package upstreams

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/upstream"
)

// listenFrozen returns the address of a server whose connections only the kernel accepts, as after kill -STOP.
func listenFrozen(t *testing.T) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln.Addr().String()
}

// awaitCheckResult returns the state of an upstream's only server after its first check.
func awaitCheckResult(t *testing.T, b *lbtest.Balancer, key config.UpstreamKey) health.PeerStatus {
	t.Helper()
	lbtest.Await(t, func() bool { return b.HealthCheckStatus(key)[0].Counts.Checks > 0 }, b.Errors.String)
	return b.HealthCheckStatus(key)[0]
}

func TestHealthCheckTimeoutEndsEveryKindOfCheck(t *testing.T) {
	t.Parallel()
	endless := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.1 200 OK\r\n\r\n")
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for range tick.C {
			if _, err := io.WriteString(c.Conn, "a"); err != nil {
				return
			}
		}
	})
	b := lbtest.Start(t, fmt.Sprintf(`events {}
		http {
			match done { body ~ done; }
			upstream location { server %[1]s; }
			upstream fastcgi { server %[1]s; }
			upstream block { server %[1]s; health_check timeout=50ms; }
			upstream tls { server %[1]s; health_check timeout=50ms ssl; }
			upstream grpc { server %[1]s; health_check timeout=50ms type=grpc; }
			upstream body { server %[2]s; health_check timeout=50ms match=done; }
			server {
				listen 127.0.0.1:8080;
				location / { proxy_pass http://location; health_check timeout=50ms; }
				location /php { fastcgi_pass fastcgi; health_check timeout=50ms; }
			}
		}
		stream {
			health_check_timeout 1h;
			match pong { send ping; expect pong; }
			upstream server { server %[1]s; }
			upstream tls { server %[1]s; health_check timeout=50ms ssl; }
			server { listen 127.0.0.1:9000; proxy_pass server; health_check timeout=50ms match=pong; }
		}`, listenFrozen(t), endless.Addr()))
	for _, key := range []config.UpstreamKey{"location", "fastcgi", "block", "tls", "grpc", "body", "stream/server", "stream/tls"} {
		got := awaitCheckResult(t, b, key)
		if got.Health != upstream.HealthUnhealthy || !strings.HasPrefix(got.Detail, "timeout: the check exceeded timeout=50ms") {
			t.Errorf("%s: got %+v, want a server that is unhealthy after a timeout", key, got)
		}
	}
}

func TestHealthCheckTimeoutReplacesShorterOnes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	slow := lbtest.StartBackend(t, func(c *lbtest.Call) {
		time.Sleep(50 * time.Millisecond)
		c.Respond(200, "ok")
	})
	b := lbtest.Start(t, fmt.Sprintf(`events {}
		http { proxy_read_timeout 1ms; upstream app { server %[1]s; health_check timeout=1m; } }
		stream {
			health_check_timeout 1ms;
			match ok { send "GET / HTTP/1.1\r\nHost: a\r\n\r\n"; expect "200 "; }
			upstream app { server %[1]s; health_check timeout=1m match=ok; }
		}`, slow.Addr()))
	for _, key := range []config.UpstreamKey{"app", "stream/app"} {
		if got := awaitCheckResult(t, b, key); !got.Counts.Passed {
			t.Errorf("%s: got %+v, want a check that has passed", key, got)
		}
	}
}

// Locations share their compiled settings, so a health check must not change those of its own location or of any other.
func TestHealthCheckLeavesProxySettingsOfClients(t *testing.T) {
	t.Parallel()
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) {
		time.Sleep(20 * time.Millisecond) // simulated work, which outlasts the check's timeout
		c.Respond(200, c.Method+" "+c.Header("Content-Length")+" "+c.Body)
	})
	for _, c := range []struct{ settings, check, want string }{
		{check: "timeout=1ms", want: "POST 2 hi"},
		{settings: "proxy_method PUT;", want: "PUT 2 hi"},
		{settings: "proxy_http_version 1.0; proxy_request_buffering off;", want: "POST 2 hi"},
	} {
		b := lbtest.Start(t, fmt.Sprintf(`events {}
			http {
				upstream checked { server %[1]s; }
				upstream other { server %[1]s; }
				%[2]s
				server {
					listen 127.0.0.1:8080;
					location /checked { proxy_pass http://checked; health_check fails=1000 %[3]s; }
					location /other { proxy_pass http://other; }
				}
			}`, backend.Addr(), c.settings, c.check))
		for _, path := range []string{"/checked", "/other"} {
			client := b.Dial("127.0.0.1:8080")
			client.Send("POST " + path + " HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n")
			client.Expect("HTTP/1.1 100 Continue\r\n\r\n")
			client.Send("2\r\nhi\r\n0\r\n\r\n")
			if got := client.ReadResponse(); got.Status != 200 || got.Body != c.want {
				t.Errorf("%s%s at %s: got %v, want %q", c.settings, c.check, path, got, c.want)
			}
		}
	}
}
