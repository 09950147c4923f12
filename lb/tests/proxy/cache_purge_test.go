package proxy

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
)

// purgeSite is a balancer with the cache zone "z" in front of a backend of one protocol.
type purgeSite struct {
	*lbtest.Balancer
	t      *testing.T
	purged lbtest.Log // the purges that the other nodes of a cluster would get
}

// forEachCacheProtocol runs test once for each protocol that has a cache. In server, KIND_ stands for the prefix of
// the protocol's directives, and PASS for its pass directive.
func forEachCacheProtocol(t *testing.T, server string, test func(s *purgeSite)) {
	t.Parallel()
	for _, protocol := range append(lbtest.CGIProtocols(), "proxy") {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			var pass string
			if protocol == "proxy" {
				pass = "proxy_pass http://" + lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "backend") }).Addr()
			} else {
				pass = "KIND_pass " + lbtest.StartCGIBackend(t, protocol, func(c *lbtest.Call) { c.Exit("\nbackend") }).Addr()
			}
			conf := `http { KIND_cache_path cache levels=1:2 keys_zone=z:1m; KIND_cache_valid 1h; KIND_cache_key $uri;
				add_header X-Cache $upstream_cache_status;
				server { listen 127.0.0.1:8080; ` + strings.ReplaceAll(server, "PASS", pass) + ` } }`
			s := &purgeSite{Balancer: lbtest.Start(t, strings.ReplaceAll(conf, "KIND_", protocol+"_")), t: t}
			s.OnPurgeRequest(func(zone string, key []byte) { _, _ = s.purged.Write([]byte(zone + " " + string(key) + "\n")) })
			test(s)
		})
	}
}

// expect sends a request from 127.0.0.1. want is the cache status, or else a part of the body.
func (s *purgeSite) expect(request string, status int, want string) {
	s.t.Helper()
	s.expectFrom("127.0.0.1", request, status, want)
}

func (s *purgeSite) expectFrom(client, request string, status int, want string) {
	s.t.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(client)}}
	conn, err := dialer.Dial("tcp", s.Addr(fixture.Addr))
	if err != nil {
		s.t.Fatal(err)
	}
	r := lbtest.NewClient(s.t, conn).Do(request + " HTTP/1.1\nHost: a")
	if r.Status != status || !strings.Contains(r.Header("X-Cache")+" "+r.Body, want) {
		s.t.Errorf("%s from %s: got %s\nwant status %d and %q", request, client, r, status, want)
	}
}

func (s *purgeSite) expectPropagated(want string) {
	s.t.Helper()
	if got := strings.Join(s.purged.Lines(), ", "); got != want {
		s.t.Errorf("propagated purges: got %q, want %q", got, want)
	}
}

func TestPurgeByMethod(t *testing.T) {
	const server = `KIND_cache z; KIND_cache_purge PURGE from 127.0.0.2 10.0.0.0/8 ::1;
		location / { PASS; if ($arg_x) { set $x 1; } }
		location /on { PASS; KIND_cache_purge on; }
		location /any { PASS; KIND_cache_purge BAN from all; }
		location /off { PASS; KIND_cache_purge off; }
		location /all { PASS; KIND_cache_purge PURGE purge_all from 127.0.0.2; }
		location /uncached { PASS; KIND_cache off; }
		location /denied { PASS; KIND_cache_purge on; deny all; }
		location /plus { PASS; KIND_cache_purge $arg_a $arg_b; }
		location /guarded { PASS; KIND_cache_purge on; auth_request /on; }`
	forEachCacheProtocol(t, server, func(s *purgeSite) {
		s.expect("GET /a", 200, "MISS")
		s.expectFrom("127.0.0.2", "GET /a", 200, "HIT")
		s.expect("PURGE /a", 403, "")
		s.expect("PURGE /a?x=1", 403, "")
		s.expectFrom("127.0.0.2", "PURGE /a*", 404, "")
		s.expect("GET /a", 200, "HIT")
		s.expectFrom("127.0.0.2", "PURGE /a", 200, "Key : /a\r\n")
		s.expectFrom("127.0.0.2", "PURGE /a", 404, "")
		s.expect("GET /a", 200, "MISS")
		s.expectPropagated("z /a**, z /a, z /a")

		s.expect("GET /on", 200, "MISS")
		s.expect("PURGE /guarded", 404, "")
		s.expect("GET /on", 200, "HIT")
		s.expect("PURGE /on", 200, "Successful purge")
		s.expect("GET /any", 200, "MISS")
		s.expect("BAN /any", 200, "Successful purge")
		s.expect("PURGE /any", 200, "backend")
		s.expectFrom("127.0.0.2", "PURGE /off", 200, "backend")
		s.expect("PURGE /uncached", 403, "")
		s.expectFrom("127.0.0.2", "PURGE /uncached", 404, "")
		s.expect("PURGE /denied", 403, "")

		s.expect("GET /plus", 200, "MISS")
		s.expect("GET /plus?b=1", 204, "")
		s.expect("PURGE /plus", 200, "backend")

		s.expect("PURGE /all", 403, "")
		s.expect("GET /a", 200, "HIT")
		s.expectFrom("127.0.0.2", "PURGE /all", 200, "Successful purge")
		s.expect("GET /a", 200, "MISS")
	})
}

func TestPurgeLocation(t *testing.T) {
	const server = `location / { PASS; KIND_cache z; KIND_cache_key $scheme$request_method$host$uri; }
		location ~ ^/purge(/.*) { allow 127.0.0.1; deny all; KIND_cache_purge z "$scheme$request_method$host$1"; if ($arg_x) { set $x 1; } }
		location ~ ^/zone(/.*) { KIND_cache_purge $arg_zone httpGETa$1; }`
	forEachCacheProtocol(t, server, func(s *purgeSite) {
		s.expect("GET /a", 200, "MISS")
		s.expectFrom("127.0.0.2", "GET /purge/a", 403, "")
		lines, err := s.Explain(lb.ExplainRequest{Method: "GET", URL: "http://" + s.Addr(fixture.Addr) + "/purge/a", Header: []string{"Host: a"}})
		if err != nil || !strings.Contains(strings.Join(lines, "\n"), `key "httpGETa/a" would be purged`) {
			s.t.Errorf("explain: %q, %v", lines, err)
		}
		s.expect("GET /a", 200, "HIT")
		s.expect("GET /purge/a", 200, "Key : httpGETa/a\r\n")
		s.expect("GET /purge/a", 404, "")
		s.expectPropagated("z httpGETa/a, z httpGETa/a")
		s.expect("GET /a", 200, "MISS")
		s.expect("GET /purge/a?x=1", 200, "Successful purge")

		s.expect("GET /%3Cb%3E", 200, "MISS")
		s.expect("POST /zone/%3Cb%3E?zone=z", 200, "Key : httpGETa/&lt;b&gt;\r\n")
		s.expect("GET /zone/a?zone=off", 404, "")
		s.expect("GET /zone/a?zone=other", 500, "")
	})
}

func TestPurgeLocationWithoutCachedLocation(t *testing.T) {
	forEachCacheProtocol(t, `location / { KIND_cache_purge z $uri; }`, func(s *purgeSite) {
		s.expect("GET /a", 404, "")
		s.expectPropagated("z /a")
	})
}

func TestPurgeTargets(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, strings.ReplaceAll(`http {
		proxy_cache_path a keys_zone=a:1m; proxy_cache_path b keys_zone=b:1m; proxy_cache_key $host$request_uri;
		server { listen 127.0.0.1:8080; server_name site;
			location / { PASS; }
			location /assets/ { PASS; proxy_cache a; location /assets/img/ { PASS; proxy_cache b; } location /assets/js/ { PASS; } }
			location = "/a b" { PASS; proxy_cache a; }
			location /private/ { deny all; set $k private; PASS; proxy_cache a; proxy_cache_key $k$uri; }
			location /signed/ { if ($arg_s = "") { return 403; } PASS; proxy_cache a; proxy_cache_key $uri; }
			location /old/ { rewrite ^/old/(.*) /new/$1; }
			location /new/ { internal; PASS; proxy_cache a; proxy_cache_key $uri; }
			location /if/ { proxy_cache b; if ($http_x) { PASS; } }
			location /odd/ { PASS; proxy_cache a; proxy_cache_key $uri$host; }
			location /video/ { PASS; proxy_cache b; slice 1m; }
		}
		server { listen 127.0.0.1:8080; server_name blog; proxy_cache_key $request_method$host$request_uri;
			location / { try_files $uri @app; }
			location @app { PASS; proxy_cache a; }
			location ~ \.php$ { try_files $uri =404; PASS; proxy_cache b; }
		}
		server { listen 127.0.0.1:8080; server_name staff; auth_basic staff; auth_basic_user_file users;
			location / { try_files $uri @app; }
			location @app { PASS; proxy_cache a; }
		} }`, "PASS", "proxy_pass http://127.0.0.1:1"))
	for target, want := range map[string]string{
		"site/*": "a /new/*, a /signed/*, a private/private/*, a site/a%20b*, " +
			"a site/assets/*, b site/assets/img/*, b site/if/*, b site/video/*; 1 skipped",
		"site/as*":         "a site/assets/*, b site/assets/img/*",
		"site/assets/js/*": "a site/assets/js/*",
		"site/private/a*":  "a private/private/a*",
		"site/private/a":   "a private/private/a",
		"site/signed/a":    "a /signed/a",
		"site/if/a":        "b site/if/a",
		"site/other/a":     "does not reach a cache",
		"staff/a":          "a staff/a",
		"site/old/a*":      "a /new/a*",
		"site/assets/a":    "a site/assets/a",
		"site/video/a":     "b site/video/abytes=*",
		"site/other/*":     "does not reach a cache",
		"site/odd/*":       "does not end with the URL",
		"blog/2026/*":      "a GETblog/2026/*, a HEADblog/2026/*, b GETblog/2026/*, b HEADblog/2026/*",
		"blog/about":       "a GETblog/about, a HEADblog/about",
	} {
		host, path, _ := strings.Cut(target, "/")
		found, err := b.PurgeTargets(lb.ExplainRequest{URL: "http://" + b.Addr(fixture.Addr) + "/" + path, Header: []string{"Host: " + host}})
		var keys []string
		for _, k := range found.Keys {
			keys = append(keys, k.Zone+" "+k.Key)
		}
		got := strings.Join(keys, ", ")
		if len(found.Skipped) > 0 {
			got += fmt.Sprintf("; %d skipped", len(found.Skipped))
		}
		if got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %s, %v; want %s", target, got, err, want)
		}
	}
}

// The application sees the client's method, so a key with $request_method keeps responses to HEAD apart.
func TestCachedHEADResponse(t *testing.T) {
	const server = `proxy_cache_convert_head off; location / { PASS; KIND_cache z; KIND_cache_key $request_method$uri; }`
	forEachCacheProtocol(t, server, func(s *purgeSite) {
		c := s.Dial(fixture.Addr)
		first := c.Do("HEAD /a HTTP/1.1\nHost: a")
		second := c.Do("HEAD /a HTTP/1.1\nHost: a")
		if second.Header("X-Cache") != "HIT" || second.Header("Content-Length") != first.Header("Content-Length") {
			s.t.Errorf("got %s\nand then %s", first, second)
		}
		s.expect("GET /a", 200, "MISS backend")
		s.expect("GET /a", 200, "HIT backend")
	})
}

// The client gets no body, but the cache needs all of it.
func TestCGICacheMissWithNotModified(t *testing.T) {
	fixture.ForEachCGI(t, func(t fixture.CGITest) {
		app := t.Backend(func(c *lbtest.Call) {
			if c.Target == "/length" {
				c.Print("Content-Length: 4\n")
			}
			c.Exit("ETag: \"1\"\n\nbody")
		})
		b := t.Start("CGI_cache_path cache keys_zone=c:1m; CGI_cache c; CGI_cache_valid 1h; CGI_cache_key $uri;",
			"add_header X-Cache $upstream_cache_status; location / { CGI_pass "+app.Addr()+"; }")
		c := b.Dial(fixture.Addr)
		for _, path := range []string{"/length", "/none"} {
			t.Expect(c.Do("GET "+path+" HTTP/1.1\nHost: a\nIf-None-Match: \"1\""), 304, "")
			if r := c.Do("GET " + path + " HTTP/1.1\nHost: a"); r.Header("X-Cache") != "HIT" || r.Body != "body" {
				t.Errorf("%s: got %s", path, r)
			}
		}
	})
}

func TestPurgeTargetsNeedNoClientCertificate(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WritePKI(t, b)
	fixture.Reload(t, b, `events {} http { proxy_cache_path a keys_zone=a:1m;
		server { listen 127.0.0.1:8443 ssl; ssl_certificate certs/server.crt; ssl_certificate_key certs/server.key;
			ssl_verify_client on; ssl_client_certificate certs/ca.crt;
			location / { proxy_pass http://127.0.0.1:1; proxy_cache a; proxy_cache_key $uri; } } }`)
	for _, path := range []string{"/a", "/a*"} {
		found, err := b.PurgeTargets(lb.ExplainRequest{URL: "https://" + b.Addr("127.0.0.1:8443") + path})
		if err != nil || len(found.Keys) != 1 || found.Keys[0].Key != path {
			t.Errorf("%s: got %v, %v", path, found, err)
		}
	}
}
