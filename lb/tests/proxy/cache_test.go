package proxy

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// cacheConf returns a configuration with a cache in front of an upstream. more goes into the location, and others after
// it.
func cacheConf(be *lbtest.Backend, more, others string) string {
	return `events {} http { access_log off; error_log stderr debug; proxy_cache_path cache keys_zone=backcache:10m max_size=2m;
		upstream up { server ` + be.Addr() + `; sticky cookie srv_id; }
		server { listen 127.0.0.1:8080; add_header X-Cache $upstream_cache_status;
		location / { proxy_pass http://up; proxy_cache backcache; ` + more + ` } ` + others + ` } }`
}

// TestCacheStoresUnmodifiedResponse checks that the cache stores the upstream's response, to which each location
// applies its own settings.
func TestCacheStoresUnmodifiedResponse(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.1 200 Fine\r\nCache-Control: max-age=100\r\nX-A: 1\r\nX-B: 2\r\nConnection: x-hop, keep-alive\r\nX-Hop: 1\r\n" +
			"Keep-Alive: timeout=5\r\nServer: up\r\nX-Accel-Limit-Rate: 1000000\r\nContent-Length: 2\r\n\r\nok")
	})
	b := lbtest.Start(t, cacheConf(be, "proxy_cache_key $arg_k; proxy_hide_header X-A;", `location /b { proxy_pass http://up; proxy_cache backcache;
		proxy_cache_key $arg_k; proxy_pass_header Server; add_header X-C 3; }`))
	first := b.Get(fixture.Addr, "/?k=1")
	if first.Header("X-Cache") != "MISS" || !strings.HasPrefix(first.Header("Set-Cookie"), "srv_id=") ||
		first.Header("X-A") != "" || first.Header("X-Hop") != "" {
		t.Error(first)
	}
	// A client may get the whole response before it is stored. Uncached responses have a cookie.
	r := b.Get(fixture.Addr, "/b?k=1")
	for late := time.Now().Add(lbtest.Timeout); r.Header("Set-Cookie") != "" && time.Now().Before(late); {
		r = b.Get(fixture.Addr, "/b?k=1")
	}
	callsBefore := len(be.Calls())
	r = b.Get(fixture.Addr, "/b?k=1")
	for name, want := range map[string]string{
		"X-A": "1", "X-B": "2", "X-C": "3", "Server": "up", "Set-Cookie": "", "X-Hop": "", "X-Accel-Limit-Rate": "", "Content-Length": "2", "Age": "0",
	} {
		if got := r.Header(name); got != want && name != "Age" {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if r.Line != "HTTP/1.1 200 Fine" || r.Body != "ok" || r.Header("Age") == "" || len(be.Calls()) != callsBefore {
		t.Errorf("%v, %d calls after %d", r, len(be.Calls()), callsBefore)
	}
}

// TestNeverStored covers responses and requests that could leak one client's data to others.
func TestNeverStored(t *testing.T) {
	t.Parallel()
	const ok = "HTTP/1.1 200 OK\r\nCache-Control: max-age=100\r\n"
	for _, c := range []struct{ name, request, response, log string }{
		{"truncated body", "", ok + "Content-Length: 9\r\n\r\npart", "not stored: truncated response"},
		{"truncated chunked body", "", ok + "Transfer-Encoding: chunked\r\n\r\n4\r\npart\r\n", "not stored: truncated response"},
		{"two lengths", "", ok + "Content-Length: 4\r\nContent-Length: 5\r\n\r\nwhole", "upstream sent"},
		{"length and chunks", "", ok + "Content-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "upstream sent"},
		{"two hosts", "Host: a\nHost: b", ok + "Content-Length: 2\r\n\r\nok", "client sent"},
		{"a header that ends its line", "", ok + "X: a\rb\r\nContent-Length: 2\r\n\r\nok", ""},
		{"larger than max_size", "", ok + "Content-Length: 9000\r\n\r\n" + strings.Repeat("x", 9000), "not stored: too large"},
		{"101", "", "HTTP/1.1 101 Switching\r\nUpgrade: x\r\n\r\n", "without an Upgrade request"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			be := lbtest.StartBackend(t, func(call *lbtest.Call) {
				call.Send(c.response)
				call.Close()
			})
			b := lbtest.Start(t, strings.Replace(cacheConf(be, "", ""), "max_size=2m", "max_size=8k", 1))
			request := "GET / HTTP/1.1\nHost: a\nConnection: close"
			if c.request != "" {
				request = "GET / HTTP/1.1\nConnection: close\n" + c.request
			}
			for range 2 {
				if r := b.Dial(fixture.Addr).Do(request); r.Header("X-Cache") == "HIT" || strings.Contains(r.String(), "a\rb") {
					t.Error(r)
				}
			}
			if c.log != "" {
				b.Errors.Await(t, c.log)
			}
		})
	}
}

// TestCacheOutlivesReload checks that entries survive a reload, a restart and the removal of another zone.
func TestCacheOutlivesReload(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "ok", "Cache-Control: max-age=1000") })
	b := lbtest.New(t)
	fixture.Reload(t, b, cacheConf(be, "", ""))
	if r := b.Get(fixture.Addr, "/"); r.Header("X-Cache") != "MISS" {
		t.Fatal(r)
	}
	fixture.AwaitClosed(t, "the old generation", fixture.Reload(t, b, cacheConf(be, "add_header X-New $upstream_cache_status;", "")))
	if r := b.Get(fixture.Addr, "/"); r.Header("X-New") != "HIT" {
		t.Error(r)
	}
	other := lbtest.New(t)
	fixture.Reload(t, other, strings.Replace(cacheConf(be, "", ""), "proxy_cache_path cache ", "proxy_cache_path "+b.Dir+"/cache ", 1))
	if r := other.Get(fixture.Addr, "/"); r.Header("X-Cache") != "HIT" {
		t.Error(r)
	}
	_, err := b.Reload(strings.Replace(cacheConf(be, "", ""), "keys_zone", "levels=1:2 keys_zone", 1))
	if err == nil || !strings.Contains(err.Error(), "previously different levels") {
		t.Error(err)
	}
}

// TestLongResponses checks large bodies that are written to files while they arrive and later served by sendfile, whole
// and in ranges, to many concurrent clients.
func TestLongResponses(t *testing.T) {
	t.Parallel()
	body := strings.Repeat("0123456789abcdef", 64<<10)
	for _, length := range []bool{true, false} {
		t.Run(strconv.FormatBool(length), func(t *testing.T) {
			t.Parallel()
			be := lbtest.StartBackend(t, func(c *lbtest.Call) {
				if length {
					c.Respond(200, body, "Cache-Control: max-age=1000")
					return
				}
				c.Send("HTTP/1.1 200 OK\r\nCache-Control: max-age=1000\r\nTransfer-Encoding: chunked\r\n\r\n" +
					strconv.FormatInt(int64(len(body)), 16) + "\r\n" + body + "\r\n0\r\n\r\n")
			})
			b := lbtest.Start(t, cacheConf(be, "proxy_cache_lock on;", ""))
			var wg sync.WaitGroup
			for range 8 {
				c := b.Dial(fixture.Addr)
				wg.Go(func() {
					for range 2 {
						if r := c.Do(fixture.Get); r.Body != body || r.Truncated {
							t.Errorf("%s: %d bytes", r.Line, len(r.Body))
						}
					}
				})
			}
			wg.Wait()
			if n := len(be.Calls()); n != 1 {
				t.Errorf("%d calls", n)
			}
			c := b.Dial(fixture.Addr)
			r := c.Do(fixture.Get + "\nRange: bytes=700000-700015,5-9")
			if r.Status != 206 || !strings.Contains(r.Body, body[700000:700016]) || !strings.Contains(r.Body, "\r\n\r\n56789\r\n") {
				t.Errorf("%s, %d bytes", r.Line, len(r.Body))
			}
			if r := c.Do(fixture.Get + "\nRange: bytes=-100"); r.Body != body[len(body)-100:] {
				t.Error(r)
			}
		})
	}
}

// TestCacheWithoutItsDirectory checks that requests succeed when nothing can be stored, and that the error is logged
// once.
func TestCacheWithoutItsDirectory(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "ok", "Cache-Control: max-age=1000") })
	b := lbtest.New(t)
	if err := os.WriteFile(filepath.Join(b.Dir, "cache"), nil, 0o600); err != nil { // a file instead of the directory
		t.Fatal(err)
	}
	fixture.Reload(t, b, cacheConf(be, "", ""))
	for range 3 {
		if r := b.Get(fixture.Addr, "/"); r.Status != 200 || r.Header("X-Cache") != "MISS" {
			t.Error(r)
		}
	}
	if n := strings.Count(b.Errors.String(), "[crit]"); n == 0 || n > 3 { // one each for reading the directory, opening and writing
		t.Errorf("%d lines:\n%s", n, b.Errors)
	}
}

// TestCacheVariables checks that the cache's variables can be passed to the upstream.
func TestCacheVariables(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Respond(200, c.Header("X-Tag")+"|"+c.Header("X-Date")+"|"+c.Header("If-None-Match"), "Cache-Control: no-cache", `ETag: "1"`,
			"Last-Modified: Mon, 06 May 2024 07:08:09 GMT")
	})
	b := lbtest.Start(t, cacheConf(be, "proxy_set_header X-Tag $upstream_cache_etag; proxy_set_header X-Date $upstream_cache_last_modified;", ""))
	for _, want := range []string{"||", `"1"|Mon, 06 May 2024 07:08:09 GMT|"1"`} {
		if r := b.Get(fixture.Addr, "/"); r.Body != want {
			t.Errorf("%q, want %q", r.Body, want)
		}
	}
}

// TestCacheSkipsUpgrades checks that an upgraded connection is not cached.
func TestCacheSkipsUpgrades(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		if c.Header("Upgrade") == "" {
			c.Respond(200, "plain")
			return
		}
		c.Send("HTTP/1.1 101 Switching Protocols\r\nUpgrade: echo\r\nConnection: upgrade\r\n\r\n")
		c.Echo()
	})
	b := lbtest.Start(t, cacheConf(be,
		`proxy_cache_valid any 1h; proxy_cache_lock on; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;`, ""))
	for range 2 {
		c := b.Dial(fixture.Addr)
		c.Send("GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: echo\r\n\r\n")
		if r := c.ReadHEADResponse(); r.Status != 101 {
			t.Fatal(r)
		}
		c.Send("ping")
		c.Expect("ping")
	}
	b.Errors.Await(t, "not stored: protocol upgrade")
}

// TestDefaultCacheKeyIncludesUpstream checks that sites sharing a zone do not get each other's responses with the
// default proxy_cache_key.
func TestDefaultCacheKeyIncludesUpstream(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) {
		c.Send("HTTP/1.1 200 Fine\r\nCache-Control: max-age=100\r\nContent-Length: 2\r\n\r\nok")
	})
	b := lbtest.Start(t, cacheConf(be, "", "} upstream other { server "+be.Addr()+`; }
		server { listen 127.0.0.1:8081; proxy_cache backcache; add_header X-Cache $upstream_cache_status;
		location / { proxy_pass http://other; }
		location /v { set $name other; if ($arg_up) { set $name up; } proxy_pass http://$name; proxy_cache_key $proxy_host/v; }`))
	for _, c := range []struct{ addr, uri, want string }{
		{fixture.Addr, "/a", "MISS"}, {"127.0.0.1:8081", "/a", "MISS"}, {fixture.Addr, "/a", "HIT"}, {"127.0.0.1:8081", "/a", "HIT"},
		{"127.0.0.1:8081", "/v?up=1", "MISS"}, {"127.0.0.1:8081", "/v", "MISS"}, {"127.0.0.1:8081", "/v?up=1", "HIT"},
	} {
		if r := b.Get(c.addr, c.uri); r.Header("X-Cache") != c.want {
			t.Errorf("%s%s: %s, want %s", c.addr, c.uri, r.Header("X-Cache"), c.want)
		}
	}
}

// nginx's default key is the URL that it requests from the upstream, and not the client's.
func TestDefaultCacheKeyIncludesUpstreamURL(t *testing.T) {
	t.Parallel()
	respond := func(name string) func(*lbtest.Call) {
		return func(c *lbtest.Call) { c.Respond(200, name+c.Target) }
	}
	dir := t.TempDir()
	lbtest.StartUnixBackend(t, dir+"/a", respond("a"))
	lbtest.StartUnixBackend(t, dir+"/b", respond("b"))
	site := strings.ReplaceAll(`server { listen 127.0.0.1:8080; server_name NAME;
		location /files/ { proxy_pass http://up/NAME/; }
		location /me { proxy_pass http://up/users/$host; }
		location /socket { proxy_pass http://unix:DIR/NAME; }
		location /chosen { proxy_pass http://unix:DIR/$host; } }`, "DIR", dir)
	b := lbtest.Start(t, `http { proxy_cache_path cache keys_zone=pages:1m; proxy_cache pages; proxy_cache_valid 1m; proxy_cache_purge PURGE;
		add_header X-Cache $upstream_cache_status; upstream up { server `+lbtest.StartBackend(t, respond("")).Addr()+"; }"+
		strings.ReplaceAll(site, "NAME", "a")+strings.ReplaceAll(site, "NAME", "b")+"}")
	client := b.Dial(fixture.Addr)
	for path, body := range map[string]string{"/files/x?y": "/NAME/x?y", "/me": "/users/NAME", "/socket": "NAME/socket", "/chosen": "NAME/chosen"} {
		for _, step := range []struct{ method, host, status string }{
			{"GET", "a", "MISS"}, {"GET", "b", "MISS"}, {"PURGE", "a", ""}, {"GET", "a", "MISS"}, {"GET", "b", "HIT"},
		} {
			r := client.Do(step.method + " " + path + " HTTP/1.1\nHost: " + step.host)
			isRight := r.Header("X-Cache") == step.status && string(r.Body) == strings.ReplaceAll(body, "NAME", step.host)
			if step.method == "GET" && !isRight {
				t.Errorf("%s %+v: got %s %s", path, step, r.Header("X-Cache"), r.Body)
			}
		}
	}
}
