package directives

import (
	"bytes"
	"compress/gzip"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// contentServer starts a backend that honours ranges, preconditions and Accept-Encoding. It returns
// its URL and the number of requests so far.
func contentServer(t *testing.T, content string) (string, *atomic.Int64) {
	var requests atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		body := bytes.NewBufferString(content)
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			body = new(bytes.Buffer)
			z := gzip.NewWriter(body)
			io.WriteString(z, content)
			z.Close()
			w.Header().Set("Content-Encoding", "gzip")
		}
		w.Header().Set("Vary", "Accept-Encoding")
		w.Header().Set("ETag", `"v1"`)
		w.Header().Set("Content-Type", "text/plain")
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(body.Bytes()))
	}))
	t.Cleanup(s.Close)
	return s.URL, &requests
}

// clientOnlyHeaders select a representation for the client, and must not affect a response that weir consumes.
var clientOnlyHeaders = []string{
	"Accept-Encoding: gzip", "Range: bytes=5-6", "Range: bytes=9999-", "If-Modified-Since: Fri, 01 Jan 2021 00:00:00 GMT",
	`If-None-Match: "v1"`, `If-Match: "other"`, "If-Unmodified-Since: Thu, 01 Jan 1998 00:00:00 GMT", "Cache-Control: only-if-cached",
}

// subrequestLocations are ways to configure the location that a subrequest goes to.
var subrequestLocations = map[string]string{
	"plain":     "",
	"forwarded": "proxy_set_header Range $http_range; proxy_set_header Accept-Encoding $http_accept_encoding;",
	"cached":    "proxy_cache z; proxy_cache_valid 1h; proxy_cache_max_range_offset 1;",
	"bypassed":  "proxy_cache z; proxy_cache_bypass 1; proxy_cache_max_range_offset 1;",
	"min-uses":  "proxy_cache z; proxy_cache_valid 1h; proxy_cache_min_uses 100;",
	"sliced":    "proxy_cache z; proxy_cache_valid 1h; slice 4; proxy_set_header Range $slice_range;",
}

func TestKeyRequestIgnoresClientHeaders(t *testing.T) {
	encode := base64.RawURLEncoding.EncodeToString
	secret := []byte(strings.Repeat("s", 32))
	signed := encode([]byte(`{"alg":"HS256"}`)) + "." + encode([]byte(`{"sub":"joe"}`))
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(signed))
	bearer := "Authorization: Bearer " + signed + "." + encode(mac.Sum(nil))
	fixture.ForEachProtocol(t, func(t *testing.T, start func(string, string) *fixture.SiteClient) {
		for name, conf := range subrequestLocations {
			keys, requests := contentServer(t, `{"keys":[{"kty":"oct","k":"`+encode(secret)+`"}]}`)
			app := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, name) })
			c := start("proxy_cache_path cache keys_zone=z:1m;", `
				location / { auth_jwt api; auth_jwt_key_request /keys; proxy_pass http://`+app.Addr()+`; }
				location = /keys { internal; proxy_pass `+keys+`; `+conf+` }`)
			for _, header := range clientOnlyHeaders {
				c.Expect("200 "+name, "/", bearer, header)
			}
			if n := requests.Load(); name == "cached" && n != 1 {
				t.Errorf("the cached key set was fetched %d times", n)
			}
		}
	})
}

func TestIncludesIgnoreClientHeaders(t *testing.T) {
	fixture.ForEachProtocol(t, func(t *testing.T, start func(string, string) *fixture.SiteClient) {
		for name, conf := range subrequestLocations {
			part, _ := contentServer(t, "part of "+name)
			c := start("proxy_cache_path cache keys_zone=z:1m;", `default_type text/html;
				location /ssi { ssi on; return 200 '[<!--# include virtual="/part" -->]'; }
				location /addition { add_after_body /part; return 200 'page, '; }
				location = /part { proxy_pass `+part+`; `+conf+` }`)
			c.Expect("200", "/part", "Accept-Encoding: gzip") // a cache now has the compressed variant
			for _, header := range clientOnlyHeaders {
				c.Expect("200 [part of "+name+"]", "/ssi", header)
				c.Expect("200 page, part of "+name, "/addition", header)
			}
		}
	})
}

func TestAuthRequestCacheIgnoresClientHeaders(t *testing.T) {
	fixture.ForEachProtocol(t, func(t *testing.T, start func(string, string) *fixture.SiteClient) {
		auth := lbtest.StartBackend(t, func(c *lbtest.Call) {
			if c.Header("Authorization") == "Bearer good" {
				c.Respond(200, "")
			} else {
				c.Respond(401, "")
			}
		})
		c := start("proxy_cache_path cache keys_zone=z:1m; map $request_method $purge { PURGE 1; }", `
			location / { auth_request /auth; empty_gif; }
			location /shared { auth_request /auth-by-url; empty_gif; }
			proxy_cache z; proxy_cache_valid 200 1h; proxy_cache_purge $purge;
			location = /auth { internal; proxy_cache_key $http_authorization; proxy_pass http://`+auth.Addr()+`; }
			location = /auth-by-url { internal; proxy_cache_key $host${uri}; proxy_pass http://`+auth.Addr()+`; }`)
		for _, control := range []string{"no-store", "no-cache", "min-fresh=9999", "only-if-cached"} {
			c.Expect("200", "/", "Authorization: Bearer good", "Cache-Control: "+control)
		}
		if calls := auth.Calls(); len(calls) != 1 {
			t.Errorf("requests to the authentication server: %q", calls)
		}
		c.Expect("401", "/", "Authorization: Bearer bad", "Cache-Control: only-if-cached")

		// A key made of the URL alone would hand one user's result to everyone.
		c.Expect("200", "/shared", "Authorization: Bearer good")
		c.Expect("401", "/shared")

		// The client's method must not turn the check into a purge, whose 204 would allow the request.
		if resp, _, err := c.Send("PURGE", "/", nil, "Authorization: *"); err != nil || resp.StatusCode != 401 {
			t.Errorf("PURGE: %v, %v", resp, err)
		}
	})
}

func TestBackgroundUpdateIgnoresClientHeaders(t *testing.T) {
	fixture.ForEachProtocol(t, func(t *testing.T, start func(string, string) *fixture.SiteClient) {
		for _, header := range []string{"Cache-Control: no-store", "Range: bytes=1-"} {
			var requests atomic.Int64
			be := lbtest.StartBackend(t, func(c *lbtest.Call) {
				if requests.Add(1) == 1 {
					c.Respond(200, "old", "Cache-Control: max-age=0, stale-while-revalidate=1000")
				} else {
					c.Respond(200, "new", "Cache-Control: max-age=1000")
				}
			})
			c := start("proxy_cache_path cache keys_zone=z:1m;",
				`location / { proxy_cache z; proxy_cache_lock on; proxy_cache_max_range_offset 1; proxy_pass http://`+be.Addr()+`;
					add_header X-Cache $upstream_cache_status; }`)
			c.Expect("200 old", "/")
			lbtest.Await(t, func() bool {
				resp, _, err := c.Send("GET", "/", nil, header)
				return err == nil && resp.Header.Get("X-Cache") == "HIT"
			}, func() string { return "no update with " + header })
		}
	})
}

func TestMirrorIgnoresItsOwnBodyLimit(t *testing.T) {
	fixture.ForEachProtocol(t, func(t *testing.T, start func(string, string) *fixture.SiteClient) {
		body := strings.Repeat("x", 3<<20)
		var complete atomic.Int64
		be := lbtest.StartBackend(t, func(c *lbtest.Call) {
			if c.Target == "/copy" && c.Body == body {
				complete.Add(1)
			}
			c.Respond(200, "")
		})
		c := start("", `location / { client_max_body_size 4m; mirror /copy; proxy_pass http://`+be.Addr()+`; }
			location = /copy { internal; proxy_pass http://`+be.Addr()+`; }`)
		for _, r := range []io.Reader{strings.NewReader(body), io.MultiReader(strings.NewReader(body))} { // with and without a length
			if resp, _, err := c.Send("POST", "/", r); err != nil || resp.StatusCode != 200 {
				t.Fatal(resp, err)
			}
		}
		lbtest.Await(t, func() bool { return complete.Load() == 2 }, func() string { return fmt.Sprint(be.Calls()) })
	})
}
