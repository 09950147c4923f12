package upstreams

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// stickySite returns a configuration with three servers that respond with their names, and one location per upstream.
func stickySite(http string, upstreams ...string) string {
	conf := "events {} http { access_log off; " + http + "\n"
	for _, n := range []string{"1", "2", "3"} {
		conf += "server { listen unix:DIR/" + n + "; return 200 " + n + "; }\n"
	}
	site := "server { listen 127.0.0.1:8080;\n"
	for i, u := range upstreams {
		conf += fmt.Sprintf("upstream u%d { %s }\n", i, u)
		site += fmt.Sprintf("location /u%d { proxy_pass http://u%d; }\n", i, i)
	}
	return conf + site + "} }"
}

const threeServers = "server unix:DIR/1 route=one; server unix:DIR/2 route=two; server unix:DIR/3 route=three; "

// stickyResult is the result of one request to a sticky site.
type stickyResult struct {
	server     string
	cookie     string // the value set for the cookie srv, if any
	attributes string
}

// getSticky requests a path with the given value of the cookie srv.
func getSticky(t *testing.T, b *lbtest.Balancer, path, cookie string) stickyResult {
	t.Helper()
	c := b.Dial(fixture.Addr)
	if cookie != "" {
		cookie = "Cookie: srv=" + cookie + "\r\n"
	}
	c.Send("GET " + path + " HTTP/1.1\r\nHost: a\r\nConnection: close\r\n" + cookie + "\r\n")
	r := c.ReadResponse()
	if r.Status != 200 {
		t.Fatal(r)
	}
	value, after, _ := strings.Cut(strings.TrimPrefix(r.Header("Set-Cookie"), "srv="), ";")
	return stickyResult{r.Body, value, after}
}

func writeKey(b *lbtest.Balancer, name, digit string) {
	b.Write(name, "# a key\n"+strings.Repeat(digit, 64)+"\n")
}

// TestEncryptedCookies checks that with a key the cookie neither reveals the server nor lets a client choose it, and
// that nginx's IDs work while they are accepted.
func TestEncryptedCookies(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	writeKey(b, "a.key", "a")
	writeKey(b, "b.key", "b")
	const route = "first-server" // too long to occur in a random cookie by chance
	servers := strings.Replace(threeServers, "route=one", "route="+route, 1)
	conf := func(keys string) string {
		return strings.ReplaceAll(stickySite(keys, servers+"sticky cookie srv;",
			servers+"sticky cookie srv; sticky_accept nginx;", servers+"sticky cookie other;"), "DIR", b.Dir)
	}
	fixture.Load(t, b, conf("sticky_key a.key;"))
	stays := func(path, cookie, want string) (same bool) {
		t.Helper()
		for range 4 {
			if got := getSticky(t, b, path, cookie); got.server != want {
				return false
			}
		}
		return true
	}
	first := getSticky(t, b, "/u0", "")
	if len(first.cookie) != 76 || strings.Contains(first.cookie, route) {
		t.Errorf("the cookie is %q", first.cookie)
	}
	if other := getSticky(t, b, "/u0", ""); other.cookie[20:] == first.cookie[20:] {
		t.Error("two clients have the same cookie")
	}
	if !stays("/u0", first.cookie, first.server) {
		t.Error("the client was routed to another server")
	}
	if again := getSticky(t, b, "/u0", first.cookie); again.cookie != first.cookie {
		t.Errorf("the cookie becomes %q", again.cookie)
	}
	if stays("/u0", "two", "2") || !stays("/u1", "two", "2") {
		t.Error("nginx's IDs must be followed exactly where they are accepted")
	}
	if got := getSticky(t, b, "/u1", "two"); len(got.cookie) != 76 || !stays("/u1", got.cookie, "2") {
		t.Errorf("an accepted id becomes %q", got.cookie)
	}
	if !stays("/u1", first.cookie, first.server) {
		t.Error("a cookie does not lead to its backend in another upstream")
	}

	fixture.Load(t, b, conf("sticky_key a.key; sticky_accept nginx;"))
	if !stays("/u0", "two", "2") {
		t.Error("sticky_accept in http does not reach the upstream")
	}

	// After a key rotation, old cookies still work and are reissued.
	fixture.Load(t, b, conf("sticky_key b.key; sticky_key a.key;"))
	renewed := getSticky(t, b, "/u0", first.cookie)
	if renewed.server != first.server || renewed.cookie == first.cookie {
		t.Errorf("with the new key in front: %+v", renewed)
	}
	fixture.Load(t, b, conf("sticky_key b.key;"))
	if !stays("/u0", renewed.cookie, first.server) || stays("/u0", first.cookie, first.server) {
		t.Error("the renewed cookie is not followed without the old key, or the old one is")
	}
	wantReloadError(t, b, conf("sticky_key none.key;"), `open() "`+b.Dir+`/none.key" failed (2: No such file or directory)`)
	b.Write("short.key", "abc")
	wantReloadError(t, b, conf("sticky_key short.key;"), "64 hexadecimal digits")
	wantReloadError(t, b, conf("sticky_key a.key; sticky_key a.key;"), "duplicate sticky key ID")
}

// wantReloadError checks that a configuration is rejected with an error that contains words.
func wantReloadError(t *testing.T, b *lbtest.Balancer, conf, words string) {
	t.Helper()
	if _, err := b.Reload(conf); err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("%v, not %q", err, words)
	}
}

// TestStickyOverReloads checks that clients keep their servers while others are added, removed or drained, and that
// learned sessions survive.
func TestStickyOverReloads(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	writeKey(b, "a.key", "a")
	conf := func(servers string) string {
		return strings.ReplaceAll(stickySite("sticky_key a.key;", servers+"sticky cookie srv;",
			servers+"sticky route $cookie_srv;",
			servers+"sticky learn create=$arg_new lookup=$cookie_srv zone=sessions:64k;"), "DIR", b.Dir)
	}
	one := "server unix:DIR/1 route=one; "
	two := "server unix:DIR/2 route=two; "
	three := "server unix:DIR/3 route=three; "
	fixture.Load(t, b, conf(one+two))
	var home [3]stickyResult
	for home[0] = (stickyResult{}); home[0].server != "1"; {
		home[0] = getSticky(t, b, "/u0", "")
	}
	home[1].cookie = "one"
	for id := 0; home[2].server != "1"; id++ {
		home[2].cookie = fmt.Sprint("s", id)
		home[2].server = getSticky(t, b, "/u2?new="+home[2].cookie, "").server
	}
	for _, step := range []struct{ name, servers, want string }{
		{"added", two + one + three, "1"},
		{"removed another", one + three, "1"},
		{"drained", "server unix:DIR/1 route=one drain; " + three, "1"},
		{"weighed", "server unix:DIR/1 route=one weight=3; " + three, "1"},
		{"down", "server unix:DIR/1 route=one down; " + three, "3"},
	} {
		fixture.Load(t, b, conf(step.servers))
		for i := range home {
			for range 3 {
				if got := getSticky(t, b, fmt.Sprint("/u", i), home[i].cookie); got.server != step.want {
					t.Errorf("%s: client %d is at %s, not %s", step.name, i, got.server, step.want)
				}
			}
		}
	}
}

// TestCookieTimes checks the cookie attributes that expires produces.
func TestCookieTimes(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.Load(t, b, strings.ReplaceAll(stickySite("", threeServers+"sticky cookie srv expires=1h domain=.example.com path=/;",
		threeServers+"sticky cookie srv expires=20y;"), "DIR", b.Dir))
	check := func(path, rest, layout string, lasts time.Duration) {
		t.Helper()
		got := getSticky(t, b, path, "").attributes
		text, after, _ := strings.Cut(strings.TrimPrefix(got, " expires="), "; ")
		at, err := time.Parse(layout, text)
		if ahead := time.Until(at); err != nil || ahead > lasts+time.Second || ahead < lasts-time.Minute || after != rest {
			t.Errorf("%s: %q, %v", path, got, err)
		}
	}
	check("/u0", "max-age=3600; domain=.example.com; path=/", "Mon, 02-Jan-06 15:04:05 GMT", time.Hour)
	check("/u1", "max-age=630720000", "Mon, 02-Jan-2006 15:04:05 GMT", 20*365*24*time.Hour)
}

// TestStickyLearnTiming checks that a session is learned when its response ends, or with "header" when the headers
// arrive, but not from a failed attempt. An upgrade response has the cookie too.
func TestStickyLearnTiming(t *testing.T) {
	t.Parallel()
	going := make(chan bool, 2)
	release := make(chan bool)
	serve := func(name string) func(*lbtest.Call) {
		return func(c *lbtest.Call) {
			_, path, _ := strings.Cut(c.Target[1:], "/")
			switch path {
			case "login":
				c.Send("HTTP/1.1 200 OK\r\nContent-Length: 10\r\nSet-Cookie: sid=s" + c.Target[1:3] + "\r\n\r\n" + "01234")
				going <- true
				<-release
				c.Send("56789")
			case "bad":
				if name == "1" {
					c.Respond(502, "", "Set-Cookie: sid=bad")
				} else {
					c.Respond(200, "")
				}
			case "tunnel":
				c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\nConnection: Upgrade\r\n\r\n")
			default:
				c.Respond(200, name)
			}
		}
	}
	one := lbtest.StartBackend(t, serve("1"))
	two := lbtest.StartBackend(t, serve("2"))
	both := "server " + one.Addr() + " max_fails=0; server " + two.Addr() + " max_fails=0; "
	learn := "sticky learn create=$upstream_cookie_sid lookup=$cookie_sid zone="
	b := lbtest.Start(t, "events {} http { access_log off; proxy_next_upstream error http_502; proxy_buffering off; "+
		"upstream u0 { "+both+learn+"a:64k; } upstream u1 { "+both+learn+"b:64k header; } upstream u2 { "+both+"sticky cookie srv; }"+
		"server { listen 127.0.0.1:8080; location /u0 { proxy_pass http://u0; } location /u1 { proxy_pass http://u1; }"+
		"location /u2 { proxy_pass http://u2; proxy_set_header Upgrade x; proxy_set_header Connection upgrade; } } }")
	tied := func(upstream, sid string) bool {
		t.Helper()
		c := b.Dial(fixture.Addr)
		who := map[string]bool{}
		for range 4 {
			c.Send("GET /" + upstream + "/who HTTP/1.1\r\nHost: a\r\nCookie: sid=" + sid + "\r\n\r\n")
			who[c.ReadResponse().Body] = true
		}
		return len(who) == 1
	}
	for i, upstream := range []string{"u0", "u1"} {
		c := b.Dial(fixture.Addr)
		c.Send("GET /" + upstream + "/login HTTP/1.1\r\nHost: a\r\n\r\n")
		<-going
		readUntil(t, c, "01234") // weir has seen the headers
		if early := tied(upstream, "s"+upstream); early != (i == 1) {
			t.Errorf("%s: bound before the end of the response: %t", upstream, early)
		}
		release <- true
		readUntil(t, c, "56789")
		lbtest.Await(t, func() bool { return tied(upstream, "s"+upstream) }, func() string { return upstream + ": not tied after the end" })
	}
	b.Get(fixture.Addr, "/u0/bad") // one of the two starts with the first server
	b.Get(fixture.Addr, "/u0/bad")
	if tied("u0", "bad") {
		t.Error("a failed attempt bound a session")
	}
	c := b.Dial(fixture.Addr)
	c.Send("GET /u2/tunnel HTTP/1.1\r\nHost: a\r\nUpgrade: x\r\nConnection: Upgrade\r\n\r\n")
	if head := readUntil(t, c, "\r\n\r\n"); !strings.Contains(head, "\r\nSet-Cookie: srv=") {
		t.Errorf("the tunnel begins with %q", head)
	}
}

// readUntil reads through the first occurrence of text and returns everything read.
func readUntil(t *testing.T, c *lbtest.Client, text string) string {
	t.Helper()
	var got []byte
	for !strings.HasSuffix(string(got), text) {
		p := make([]byte, 1)
		if _, err := c.Read(p); err != nil {
			t.Fatalf("%q, then %v", got, err)
		}
		got = append(got, p...)
	}
	return string(got)
}

// TestBalancersShareCookies checks that any balancer with the key honors the cookie, whatever its server order and
// weights.
func TestBalancersShareCookies(t *testing.T) {
	t.Parallel()
	one := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "1") })
	two := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "2") })
	start := func(key, servers string) *lbtest.Balancer {
		b := lbtest.New(t)
		writeKey(b, "s.key", key)
		fixture.Load(t, b, strings.NewReplacer("ONE", one.Addr(), "TWO", two.Addr()).Replace("events {} http { access_log off; sticky_key s.key; upstream u { "+
			servers+" sticky cookie srv; } server { listen 127.0.0.1:8080; location / { proxy_pass http://u; } } }"))
		return b
	}
	a := start("a", "server ONE; server TWO;")
	b := start("a", "least_conn; server 127.0.0.1:1 down; server TWO weight=5; server ONE max_conns=100;")
	outsider := start("b", "server ONE; server TWO;")
	for range 8 {
		home := getSticky(t, a, "/", "")
		for range 3 {
			if got := getSticky(t, b, "/", home.cookie); got != home {
				t.Errorf("%+v at one, %+v at the other", home, got)
			}
		}
		if x, y := getSticky(t, outsider, "/", home.cookie), getSticky(t, outsider, "/", home.cookie); x.server == y.server || x.cookie == home.cookie {
			t.Errorf("without the key the client is at %+v, then at %+v", x, y)
		}
	}
}
