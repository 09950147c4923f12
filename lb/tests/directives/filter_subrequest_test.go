package directives

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/lbtest"
)

// startAuthRequestSite starts a site that authorizes requests with auth_request against auth, and echoes the admitted
// ones.
func startAuthRequestSite(t *testing.T, auth *lbtest.Backend, more string) *lbtest.Balancer {
	t.Helper()
	return fixture.StartH2(t, `location / { auth_request /auth; auth_request_set $user $upstream_http_x_user; proxy_set_header X-User $user;
			proxy_pass http://`+lbtest.StartBackend(t, lbtest.EchoRequest).Addr()+`; }
		location = /auth { internal; proxy_pass http://`+auth.Addr()+`; proxy_set_header X-Original $request_uri; `+more+` }`)
}

// TestAuthRequestFailsClosed checks that no failure of the auth server admits a request.
func TestAuthRequestFailsClosed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer func(*lbtest.Call)
		status int
		log    string
	}{
		"slow":     {(*lbtest.Call).Hang, 500, "auth request unexpected status: 504"},
		"reset":    {(*lbtest.Call).Reset, 500, "auth request unexpected status: 502"},
		"nonsense": {func(c *lbtest.Call) { c.Send("yes, let them in\r\n\r\n"); c.Close() }, 500, "auth request unexpected status: 502"},
		"informs":  {func(c *lbtest.Call) { c.Send("HTTP/1.1 100 Continue\r\n\r\n"); c.Close() }, 500, "auth request unexpected status: 502"},
		"switches": {func(c *lbtest.Call) {
			c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\nConnection: upgrade\r\n\r\n")
			c.Close()
		}, 500, "auth request unexpected status: "},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conf := "proxy_next_upstream off;"
			if name == "slow" {
				conf += " proxy_read_timeout 50ms;"
			}
			b := startAuthRequestSite(t, lbtest.StartBackend(t, c.answer), conf)
			if r := b.Get(fixture.Addr, "/x"); r.Status != c.status || strings.Contains(r.Body, "GET") {
				t.Errorf("%v", r)
			}
			b.Errors.Await(t, c.log)
		})
	}
}

// TestAuthRequestNeedsNoBody checks that the auth response's headers decide, even if its body never ends.
func TestAuthRequestNeedsNoBody(t *testing.T) {
	t.Parallel()
	const some = "7\r\nwelcome\r\n"
	for name, c := range map[string]struct{ body, more string }{
		"none":        {},
		"some":        {body: some},
		"much":        {body: strings.Repeat("1000\r\n"+strings.Repeat("x", 4096)+"\r\n", 100)},
		"with a rate": {some, "set $limit_rate 1m;"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startAuthRequestSite(t, lbtest.StartBackend(t, func(auth *lbtest.Call) {
				auth.Send("HTTP/1.1 200 OK\r\nX-User: joe\r\nTransfer-Encoding: chunked\r\n\r\n" + c.body)
				auth.Hang()
			}), c.more)
			if r := b.Get(fixture.Addr, "/x"); r.Status != 200 || !strings.Contains(r.Body, "X-User: joe") {
				t.Errorf("%v", r)
			}
		})
	}
}

// TestAuthRequestBeforeTheBody checks that the auth subrequest is sent without the body and before it arrives, also
// over HTTP/2.
func TestAuthRequestBeforeTheBody(t *testing.T) {
	t.Parallel()
	auth := lbtest.StartBackend(t, func(c *lbtest.Call) {
		status := 204
		if c.Body != "" || c.Method != "GET" || c.Header("X-Original") != "/let" {
			status = 403
		}
		c.Respond(status, "", "X-User: joe")
	})
	b := startAuthRequestSite(t, auth, "")
	c := b.Dial(fixture.Addr)
	c.Send("POST /let HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\n")
	auth.AwaitCalls(t, 1)
	c.Send("hello")
	if r := c.ReadResponse(); r.Status != 200 || !strings.HasSuffix(r.Body, "\nhello") || !strings.Contains(r.Body, "X-User: joe") {
		t.Errorf("%v", r)
	}
	c.Send("POST /no HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n")
	if r := c.ReadResponse(); r.Status != 403 {
		t.Errorf("%v", r)
	}
	client := fixture.NewH2Client(t, b, "127.0.0.1:8443")
	for path, want := range map[string]int{"/let": 200, "/no": 403} {
		r, err := client.Post("https://open.test"+path, "text/plain", io.NopCloser(strings.NewReader("hello")))
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != want || (want == http.StatusOK && !strings.HasSuffix(string(body), "hello")) {
			t.Errorf("%s: %s %q %v", path, r.Status, body, err)
		}
		r.Body.Close()
	}
}

// TestAuthRequestCanceledOnDisconnect checks that a client disconnect cancels the subrequest.
func TestAuthRequestCanceledOnDisconnect(t *testing.T) {
	t.Parallel()
	auth := lbtest.StartBackend(t, (*lbtest.Call).Hang)
	b := startAuthRequestSite(t, auth, "")
	conn := b.Dial(fixture.Addr)
	conn.Send("GET /x HTTP/1.1\r\nHost: a\r\n\r\n")
	auth.AwaitCalls(t, 1)
	conn.Close()
	b.Errors.Await(t, "client prematurely closed connection")
	b.Access.Await(t, "GET /x HTTP/1.1|499")
}

// TestMirror checks that mirrored requests carry the client's data and do not delay the original.
func TestMirror(t *testing.T) {
	t.Parallel()
	long := fixture.LongText()
	var right atomic.Int64
	copies := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if c.Method == "POST" && c.Target == "/copied/up?a=b" && (c.Body == long || c.Body == "short") {
			right.Add(1)
		}
		c.Hang()
	})
	dead := loopback.RefusingAddr(t).String()
	b := fixture.StartH2(t, `client_body_buffer_size 1k;
		location / { mirror /copy; mirror /dead; proxy_pass http://`+lbtest.StartBackend(t, lbtest.EchoRequest).Addr()+`; }
		location /copy { internal; proxy_pass http://`+copies.Addr()+`/copied$request_uri; }
		location /dead { internal; proxy_pass http://`+dead+`; }
		location /heads { mirror /bare; mirror_request_body off; proxy_pass http://`+lbtest.StartBackend(t, lbtest.EchoRequest).Addr()+`; }
		location /bare { internal; proxy_pass http://`+copies.Addr()+`/bare; }`)
	c := b.Dial(fixture.Addr)
	for _, body := range []string{"short", long} {
		c.Send("POST /up?a=b HTTP/1.1\r\nHost: a\r\nContent-Length: " + strconv.Itoa(len(body)) + "\r\n\r\n" + body)
		if r := c.ReadResponse(); r.Status != 200 || !strings.HasSuffix(r.Body, "\n"+body) {
			t.Fatalf("%.300v", r)
		}
	}
	copies.AwaitCalls(t, 2)
	lbtest.Await(t, func() bool { return right.Load() == 2 }, func() string { return strings.Join(copies.Calls(), "\n") })
	b.Errors.Await(t, `subrequest: "/dead"`)
	c.Send("POST /heads HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nshort")
	if r := c.ReadResponse(); r.Status != 200 || !strings.HasSuffix(r.Body, "\nshort") {
		t.Errorf("%v", r)
	}
	copies.AwaitCalls(t, 3)
	if calls := copies.Calls(); !strings.Contains(calls[2], "POST /bare") {
		t.Errorf("%q", calls[2])
	}
}

// TestInternalRedirect checks that an admitted request is redirected internally.
func TestInternalRedirect(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `events {} http { server { listen 127.0.0.1:8080;
		location / { allow all; internal_redirect @checked; root html; }
		location /path { internal_redirect /inner?x=$arg_a; }
		location /choice { internal_redirect $arg_to; root html; }
		location /closed { deny all; internal_redirect @checked; }
		location /round { internal_redirect /round; }
		location /inner { internal; return 200 "$uri $args"; }
		location @checked { return 200 "checked $uri"; }
	} }`)
	b.Write("html/choice", "here")
	for path, want := range map[string]string{
		"/path?a=b": "/inner x=b", "/choice": "here", "/choice?to=@checked": "checked /choice", "/choice?to=/inner": "/inner ",
		"/closed": "403 Forbidden", "/round": "500 Internal Server Error",
	} {
		if r := b.Get(fixture.Addr, path); !strings.Contains(r.Body, want) {
			t.Errorf("%s: %v", path, r)
		}
	}
}

// TestPostAction checks that post_action can see the response's variables, also over HTTP/2, and that the connection
// stays usable.
func TestPostAction(t *testing.T) {
	t.Parallel()
	after := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(500, "nobody reads this") })
	b := fixture.StartH2(t, `location / { post_action /after; proxy_pass http://`+lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "hello") }).Addr()+`; }
		location /after { internal; proxy_pass http://`+after.Addr()+`/$status/$body_bytes_sent/$request_completion; proxy_pass_request_body off; }`)
	c := b.Dial(fixture.Addr)
	client := fixture.NewH2Client(t, b, "127.0.0.1:8443")
	for n := 1; n <= 4; n += 2 {
		if r := c.Do("GET /x HTTP/1.1\nHost: a"); r.Status != 200 || r.Body != "hello" {
			t.Fatal(r)
		}
		after.AwaitCalls(t, n)
		r, err := client.Get("https://open.test/x")
		if err != nil {
			t.Fatal(err)
		}
		if body, err := io.ReadAll(r.Body); err != nil || string(body) != "hello" {
			t.Fatalf("%q %v", body, err)
		}
		r.Body.Close()
		after.AwaitCalls(t, n+1)
	}
	for _, call := range after.Calls() {
		if !strings.HasPrefix(call, "GET /200/5/OK ") {
			t.Errorf("%q", call)
		}
	}
}

// TestAuthRequestIsCached checks that proxy_cache avoids repeated auth requests, whatever conditional headers the
// client sends.
func TestAuthRequestIsCached(t *testing.T) {
	t.Parallel()
	auth := lbtest.StartBackend(t, func(c *lbtest.Call) {
		status := 202
		if c.Header("Cookie") != "s=joe" {
			status = 401
		}
		c.Respond(status, "verdict", "X-User: joe", `ETag: "e"`, `WWW-Authenticate: Bearer`)
	})
	b := lbtest.Start(t, `events {} http { proxy_cache_path cache keys_zone=verdicts:1m; server { listen 127.0.0.1:8080;
		location / { auth_request /auth; auth_request_set $user $upstream_http_x_user; proxy_set_header X-User $user;
			proxy_pass http://`+lbtest.StartBackend(t, lbtest.EchoRequest).Addr()+`; }
		location = /auth { internal; proxy_cache verdicts; proxy_cache_key $cookie_s; proxy_cache_valid 202 401 1h;
			proxy_pass http://`+auth.Addr()+`; } } }`)
	c := b.Dial(fixture.Addr)
	for range 3 {
		r := c.Do("GET /x HTTP/1.1\nHost: a\nCookie: s=joe\nIf-None-Match: \"e\"\nRange: bytes=1-2")
		if r.Status != 200 || !strings.Contains(r.Body, "X-User: joe") {
			t.Errorf("%v", r)
		}
		if r := c.Do("GET /x HTTP/1.1\nHost: a\nCookie: s=eve"); r.Status != 401 || r.Header("WWW-Authenticate") != "Bearer" {
			t.Errorf("%v", r)
		}
	}
	if calls := auth.Calls(); len(calls) != 2 {
		t.Errorf("%q", calls)
	}
}

// TestAuthRequestOfWebSockets checks that only authorized requests may upgrade.
func TestAuthRequestOfWebSockets(t *testing.T) {
	t.Parallel()
	auth := lbtest.StartBackend(t, func(c *lbtest.Call) {
		status := 200
		if c.Header("Cookie") != "s=joe" || c.Header("Upgrade") != "" {
			status = 403
		}
		c.Respond(status, "")
	})
	b := lbtest.Start(t, `events {} http { server { listen 127.0.0.1:8080;
		location / { auth_request /auth; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
			proxy_pass http://`+lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\n")
		c.Echo()
	}).Addr()+`; }
		location = /auth { internal; proxy_pass http://`+auth.Addr()+`; } } }`)
	c := b.Dial(fixture.Addr)
	if r := c.Do("GET /x HTTP/1.1\nHost: a\nConnection: upgrade\nUpgrade: echo"); r.Status != 403 {
		t.Errorf("%v", r)
	}
	c.Send("GET /x HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: echo\r\nCookie: s=joe\r\n\r\n")
	c.Expect("HTTP/1.1 101 ")
	c.Send("over here")
	for seen := ""; !strings.HasSuffix(seen, "over here"); {
		p := make([]byte, 1<<10)
		n, err := c.Read(p)
		if err != nil {
			t.Fatalf("%v after %q", err, seen)
		}
		seen += string(p[:n])
	}
}
