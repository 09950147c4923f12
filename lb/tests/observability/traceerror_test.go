package observability

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
)

// failedTraces omits the requests that were only slow, as any may be on a busy machine.
func failedTraces(b *lbtest.Balancer) []*lb.Traced {
	return slices.DeleteFunc(b.Traces(""), func(o *lb.Traced) bool { return o.Kinds[0] != lb.TraceFailed })
}

// expectCauses sends a request, and matches "STATUS|ATTEMPT|…|ERROR|…" of its trace against a regular expression.
func expectCauses(t *testing.T, b *lbtest.Balancer, path, want string) {
	t.Helper()
	c := b.Dial("127.0.0.1:8080")
	c.Send("GET " + path + "?key=SECRET1 HTTP/1.0\r\nCookie: id=SECRET2\r\n\r\n")
	var o *lb.Traced
	lbtest.Await(t, func() bool {
		for _, o = range failedTraces(b) {
			if o.URI == path+"?key=…" {
				return true
			}
		}
		return false
	}, func() string { return "no trace of " + path })
	c.ReadAll()
	parts := []string{fmt.Sprint(o.Status)}
	for _, a := range o.Attempts {
		parts = append(parts, strings.TrimSpace(fmt.Sprint(a.Status, " ", a.Message)))
	}
	got := strings.Join(append(parts, o.Errors...), "|")
	if !regexp.MustCompile("^"+strings.ReplaceAll(want, "|", `\|`)+"$").MatchString(got) || strings.Contains(strings.ToUpper(got), "SECRET") {
		t.Errorf("%s: got %s\nwant %s", path, got, want)
	}
}

func misbehave(c *lbtest.Call) {
	path, _, _ := strings.Cut(c.Target, "?")
	if path == "/timeout" {
		c.Hang()
		return
	}
	c.Send(map[string]string{
		"/own":       "HTTP/1.0 504 Gateway Timeout\r\n\r\n",
		"/big":       "HTTP/1.1 200 OK\r\nSet-Cookie: " + strings.Repeat("SECRET", 1500) + "\r\n\r\n",
		"/length":    "HTTP/1.1 200 OK\r\nContent-Length: SECRET\r\n\r\n",
		"/header":    "HTTP/1.1 200 OK\r\n Set-Cookie: SECRET\r\n\r\n",
		"/truncated": "HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nabc",
	}[path])
	c.Close()
}

func TestTracesKeepErrorsThatAreNotLogged(t *testing.T) {
	names := strings.NewReplacer(
		"BAD", lbtest.StartBackend(t, misbehave).Addr(),
		"GOOD", lbtest.StartBackend(t, lbtest.EchoRequest).Addr(),
		"RESET", fixture.H2CBackend(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }),
	)
	b := lbtest.Start(t, names.Replace(`http { error_log stderr emerg;
		upstream retried { server BAD max_fails=0; server GOOD backup; }
		upstream empty { server GOOD down; }
		server { listen 127.0.0.1:8080;
			location / { proxy_pass http://BAD; }
			location /timeout { proxy_pass http://BAD; proxy_read_timeout 1ms; }
			location /grpc { grpc_pass RESET; }
			location /retried { proxy_pass http://retried; }
			location /empty { proxy_pass http://empty; }
			location /masked { proxy_pass http://BAD; error_page 502 =200 /ok; }
			location /ok { return 200; }
			location /auth { auth_request /closed; proxy_pass http://GOOD; }
			location /cycle { rewrite ^ /cycle last; }
			location /query { rewrite ^ /query/$arg_key last; }
			location /cookie { proxy_pass http://$cookie_id; }
		} }`))
	const closed = "502 upstream prematurely closed connection while reading response header from upstream"
	for path, want := range map[string]string{
		"/own":       "504|504",
		"/timeout":   "504|504 upstream timed out .*",
		"/closed":    "502|" + closed,
		"/big":       "502|502 upstream sent too big header .*",
		"/length":    `502|200 upstream sent invalid "Content-Length" header: "…" .*`,
		"/header":    `502|502 upstream sent invalid header: "…" .*`,
		"/truncated": "200|200 upstream prematurely closed connection while reading upstream",
		"/grpc":      "502|502 upstream rejected request with error 2 .*",
		"/retried":   "200|" + closed + "|200",
		"/empty":     "502|502 no live upstreams while connecting to upstream",
		"/masked":    "200|" + closed,
		"/auth":      "500|" + closed + "|auth request unexpected status: 502",
		"/cycle":     `500|rewrite or internal redirection cycle while processing "/cycle"`,
		"/query":     `500|rewrite or internal redirection cycle while processing "…"`,
		"/cookie":    "502|no resolver defined to resolve …",
	} {
		expectCauses(t, b, path, want)
	}
}

func TestTracesKeepCGIErrors(t *testing.T) {
	fixture.ForEachCGI(t, func(t fixture.CGITest) {
		b := t.Serve("", func(c *lbtest.Call) { c.Exit("Status: SECRET\r\n\r\n") })
		expectCauses(t.T, b, "/", `502|502 upstream sent invalid status "…" .*`)
	})
}

func TestTraceShowsRequestDroppedOnKeepaliveConnection(t *testing.T) {
	app := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if c.Number > 1 {
			c.Close()
			return
		}
		c.Respond(200, "ok")
	})
	b := lbtest.Start(t, `http { upstream app { server `+app.Addr()+`; keepalive 1; }
		server { listen 127.0.0.1:8080; location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; } } }`)
	b.Get("127.0.0.1:8080", "/first")
	b.Access.Await(t, "/first")
	expectCauses(t, b, "/second", "200|502 upstream prematurely closed .*resent on a new connection.|200")
}

func TestTracesNameClientAborts(t *testing.T) {
	backend := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.0 200 OK\r\n\r\n" + strings.Repeat("x", 16<<20))
		c.Close()
	})
	for name, text := range map[string]string{
		"upload":   "POST / HTTP/1.0\r\nContent-Length: 5000\r\n\r\nx",
		"download": "GET / HTTP/1.0\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			b := lbtest.Start(t, `http { trace_requests 10 if=$uri;
				server { listen 127.0.0.1:8080; location / { proxy_pass http://`+backend.Addr()+`; proxy_buffering off; } } }`)
			c := b.Dial("127.0.0.1:8080")
			c.Send(text)
			if name == "download" {
				c.Expect("HTTP/1.1 200")
			}
			c.Close()
			lbtest.Await(t, func() bool { return len(b.Traces("")) > 0 }, func() string { return "no trace" })
			if got := fmt.Sprint(b.Traces("")[0]); !strings.Contains(got, "client prematurely closed") || len(failedTraces(b)) > 0 {
				t.Errorf("got %s", got)
			}
		})
	}
}
