package proxy

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestInterceptErrors checks which responses error_page replaces.
func TestInterceptErrors(t *testing.T) {
	t.Parallel()
	const denied = "HTTP/1.1 401 No\r\nWWW-Authenticate: Basic realm=\"x\"\r\nX-Own: 1\r\nContent-Length: 3\r\n\r\n401"
	for _, c := range []struct{ name, conf, response, want string }{
		{"off", "error_page 404 /page;", responseWithStatus(404), "404 X 404"},
		{"on", "proxy_intercept_errors on; error_page 404 /page;", responseWithStatus(404), "404 Not Found page"},
		{"another status", "proxy_intercept_errors on; error_page 404 =200 /page;", responseWithStatus(404), "200 OK page"},
		{"no page for it", "proxy_intercept_errors on; error_page 404 /page;", responseWithStatus(403), "403 X 403"},
		{"a challenge goes along", "proxy_intercept_errors on; error_page 401 /page;", denied, "401 Unauthorized page Basic realm=\"x\""},
		{"weir's own failure", "error_page 502 /page;", "", "502 Bad Gateway page"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := peerWithResponses(t, c.response)
			f := start(t, "server { listen LISTEN; location / { proxy_pass http://"+p.String()+"; "+c.conf+" } location = /page { return 200 page; } }")
			response := f.get("/")
			_, body, _ := strings.Cut(response, "\r\n\r\n")
			got := strings.TrimSpace(status(response) + " " + body + " " + headerValues(response, "WWW-Authenticate"))
			if got != c.want || headerValues(response, "X-Own") != "" {
				t.Errorf("%q, want %q\n%s", got, c.want, f.log)
			}
		})
	}
}

// TestUpstreamVariables checks how $upstream_* values are joined across retries and internal redirects.
func TestUpstreamVariables(t *testing.T) {
	t.Parallel()
	bad := refusingAddr(t)
	good := peerWithResponses(t, ok, ok, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", responseWithStatus(404))
	f := start(t, `log_format up "$status [$upstream_addr] [$upstream_status] [$upstream_response_length] [$upstream_bytes_received]";
		upstream u { server `+bad+` weight=100 max_fails=0; server `+good.String()+`; }
		server { listen LISTEN; access_log DIR/up.log up;
			location /next { proxy_pass http://u; }
			location /page { proxy_pass http://`+bad+`; error_page 502 = @other; }
			location @other { proxy_pass http://`+good.String()+`; }
			location /chunked { proxy_pass http://`+good.String()+`; }
			location /plain { return 204; }
		}`)
	for _, path := range []string{"/next", "/page", "/chunked", "/plain"} {
		f.get(path)
	}
	g := good.String()
	want := "200 [BAD, GOOD] [502, 200] [0, 2] [0, 40]\n" +
		"200 [BAD : GOOD] [502 : 200] [0 : 2] [0 : 40]\n" +
		"200 [GOOD] [200] [12] [59]\n" +
		"204 [-] [-] [-] [-]\n"
	want = strings.NewReplacer("BAD", bad, "GOOD", g).Replace(want)
	if got := f.awaitFileLines("up.log", strings.Count(want, "\n")); got != want {
		t.Errorf("logged\n%swant\n%s", got, want)
	}
}

// A client disconnect before the response is logged as 499.
func TestAbortIsLogged(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{})
	p := newPeer(t, func(c *rawConn) {
		c.readHeader()
		close(arrived)
		c.waitClosed()
	})
	f := start(t, "log_format s \"$status $upstream_status\"; server { listen LISTEN; "+
		"access_log DIR/s.log s; location / { proxy_pass http://"+p.String()+"; } }")
	c := f.dial()
	c.send("GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	<-arrived
	_ = c.Close()
	if got := f.awaitFileLines("s.log", 1); got != "499 499\n" && got != "499 -\n" {
		t.Errorf("logged %q", got)
	}
}

// A disconnect is also logged as 499 if the fetch continues for the cache and then fails.
func TestAbortOfCachedIsLogged(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	arrived := make(chan struct{})
	p := newPeer(t, func(c *rawConn) {
		c.readHeader()
		close(arrived)
		<-time.After(3 * time.Second) // weir starts watching the client only after a delay
	})
	f := start(t, "log_format s \"$status $upstream_status\"; proxy_cache_path DIR/cache keys_zone=z:1m; server { listen LISTEN; access_log DIR/s.log s; "+
		"location / { proxy_pass http://"+p.String()+"; proxy_cache z; proxy_cache_valid 1m; } }")
	c := f.dial()
	c.send("GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	<-arrived
	_ = c.Close()
	if got := f.awaitFileLines("s.log", 1); got != "499 502\n" {
		t.Errorf("logged %q", got)
	}
}

// awaitFileLines waits until a file in the test directory has the given number of lines.
func (f *testProxy) awaitFileLines(name string, lines int) string {
	f.t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.After(testTimeout); ; {
		text, _ := os.ReadFile(f.dir + "/" + name)
		if strings.Count(string(text), "\n") >= lines {
			return string(text)
		}
		select {
		case <-tick.C:
		case <-end:
			f.t.Errorf("%s has too few lines:\n%s", name, text)
			return string(text)
		}
	}
}

// Only proxy_buffer_size limits the size of a response header.
func TestLargeResponseHeader(t *testing.T) {
	t.Parallel()
	value := strings.Repeat("v", 100<<10)
	p := peerWithResponses(t, "HTTP/1.1 200 OK\r\nX-Large: "+value+"\r\nContent-Length: 2\r\n\r\nok")
	f := startProxyTo(t, p, "proxy_buffer_size 128k; proxy_buffers 4 128k; proxy_busy_buffers_size 256k;")
	response := f.get("/")
	if status(response) != "200 OK" || headerValues(response, "X-Large") != value || !strings.HasSuffix(response, "\r\n\r\nok") {
		t.Errorf("%s\n%s", clip(response), f.log)
	}
}
