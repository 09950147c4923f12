package upstreams

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// useSite has two servers with the routes one and two. Requests for /blocked wait until unblock is closed.
type useSite struct {
	*lbtest.Balancer
	t        *testing.T
	backends [2]*lbtest.Backend
	unblock  chan struct{}
}

func startUseSite(t *testing.T, httpBlock, server string) *useSite {
	s := &useSite{Balancer: lbtest.New(t), t: t, unblock: make(chan struct{})}
	for i, name := range []string{"one", "two"} {
		s.backends[i] = lbtest.StartBackend(t, func(c *lbtest.Call) {
			if c.Target == "/blocked" {
				<-s.unblock
			}
			c.Respond(200, name, "Cache-Control: max-age=60")
		})
	}
	fixture.WriteKeyPair(t, s.Balancer, "site", fixture.ECKey(t))
	fixture.Load(t, s.Balancer, fmt.Sprintf(`events {} http { access_log off; http2 on; %s
		upstream app { server %s route=one; server %s route=two; sticky route $route; }
		server { listen 127.0.0.1:8080; listen 127.0.0.1:8443 quic; ssl_certificate site.crt; ssl_certificate_key site.key; %s } }`,
		httpBlock, s.backends[0].Addr(), s.backends[1].Addr(), server))
	return s
}

const routeFromCookie = `map $cookie_sid $route { ~\.(\w+)$ $1; }`

// awaitInFlight waits until the second server is used by n requests.
func (s *useSite) awaitInFlight(n int) {
	s.t.Helper()
	lbtest.Await(s.t, func() bool { return s.ServerUses("app")[s.backends[1].Addr()].InFlight == n }, func() string {
		return fmt.Sprintf("want %d requests in flight: %v", n, s.ServerUses("app"))
	})
}

func (s *useSite) send(line, rest string) *lbtest.Client {
	c := s.Dial(fixture.Addr)
	c.Send(line + " HTTP/1.1\r\nHost: a\r\nCookie: sid=x.two\r\n" + rest)
	return c
}

func (s *useSite) expect(r *lbtest.Response, want string) {
	s.t.Helper()
	if r.Body != want {
		s.t.Errorf("got %v, want %q", r, want)
	}
}

func TestUploadCountsAsUseOfStickyServer(t *testing.T) {
	t.Parallel()
	s := startUseSite(t, routeFromCookie, "location / { proxy_pass http://app; }")
	h1 := s.send("POST /", "Content-Length: 2\r\n\r\na")
	chunked := s.send("POST /", "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n")
	h2 := fixture.NewFramer(t, s.Dial(fixture.Addr))
	h2.SendHeaders(1, false, "POST /", "cookie: sid=x.two")
	h3 := s.DialHTTP3("127.0.0.1:8443").Open(lbtest.HTTP3Request("POST /", "cookie: sid=x.two"))
	s.awaitInFlight(4)

	_ = chunked.Conn.Close()
	s.awaitInFlight(3)
	h1.Send("b")
	s.expect(h1.ReadResponse(), "two")
	h2.SendData(1, true, "ab")
	s.expect(h2.ReadStreamResponse(1), "two")
	_ = h3.Close()
	s.expect(h3.ReadResponse(), "two")
	s.awaitInFlight(0)
}

func TestDelayedRequestCountsAsUseOfStickyServer(t *testing.T) {
	t.Parallel()
	s := startUseSite(t, routeFromCookie+`limit_req_zone $host zone=slow:1m rate=1r/m; proxy_cache_path cache keys_zone=cache:1m;`, `
		set $pool app;
		location /limited { limit_req zone=slow burst=5; proxy_pass http://app; }
		location /private { auth_request /auth; proxy_pass http://$pool; }
		location /blocked { proxy_cache cache; proxy_cache_lock on; proxy_cache_lock_timeout 1m; proxy_cache_lock_age 1m; proxy_pass http://app; }
		location = /auth { set $route one; proxy_pass http://app/blocked; }`)
	s.expect(s.send("GET /limited", "\r\n").ReadResponse(), "two")
	s.awaitInFlight(0)
	limited := s.send("GET /limited", "\r\n")
	s.awaitInFlight(1)

	filler := s.Dial(fixture.Addr)
	filler.Send("GET /blocked HTTP/1.1\r\nHost: a\r\nCookie: sid=x.one\r\n\r\n")
	s.backends[0].AwaitCalls(t, 1)
	locked := s.send("GET /blocked", "\r\n")
	s.awaitInFlight(2)
	private := s.send("GET /private", "\r\n")
	s.awaitInFlight(3)

	close(s.unblock)
	s.expect(locked.ReadResponse(), "one")
	private.ReadResponse()
	_ = limited.Conn.Close()
	s.awaitInFlight(0)
}

// The early look at the sticky ID must not fix the value of a map whose input comes later.
func TestRouteMayDependOnAuthRequestAndBody(t *testing.T) {
	t.Parallel()
	s := startUseSite(t, `map $granted$request_body $route { "" one; default two; }`, `
		location /private { auth_request /auth; auth_request_set $granted 1; proxy_pass http://app; }
		location = /auth { return 204; }
		location / { proxy_pass http://app; }`)
	s.expect(s.send("GET /private", "\r\n").ReadResponse(), "two")
	s.expect(s.send("POST /", "Content-Length: 1\r\n\r\na").ReadResponse(), "two")
}

func TestRequestThatWeirAnswersLeavesServerIdle(t *testing.T) {
	t.Parallel()
	s := startUseSite(t, routeFromCookie+`limit_req_zone $host zone=slow:1m rate=1r/m; proxy_cache_path cache keys_zone=cache:1m;`, `
		location /cached { proxy_cache cache; proxy_pass http://app; }
		location /limited { limit_req zone=slow; proxy_pass http://app; }
		location /private { auth_request /auth; proxy_pass http://app; }
		location = /auth { return 401; }`)
	for path, status := range map[string]int{"/cached": 200, "/limited": 503, "/private": 401} {
		c := s.Dial(fixture.Addr)
		c.Do("GET " + path + " HTTP/1.1\nHost: a\nCookie: sid=x.one\n\n")
		if r := c.Do("GET " + path + " HTTP/1.1\nHost: a\nCookie: sid=x.two\n\n"); r.Status != status {
			t.Fatalf("%s: got %v, want %d", path, r, status)
		}
		s.awaitInFlight(0)
		if use, wasUsed := s.ServerUses("app")[s.backends[1].Addr()]; wasUsed {
			t.Fatalf("%s: the server was used %v ago", path, use.Age)
		}
	}
}
