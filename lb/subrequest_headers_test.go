package lb_test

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

	"github.com/weir-lb/weir/lb/lbtest"
)

// siteClient sends requests to a balancer over one version of HTTP.
type siteClient struct {
	*lbtest.Balancer
	t      *testing.T
	client *http.Client
}

// forEachProtocol runs test in parallel subtests for HTTP/1.1 and HTTP/2. start serves the given
// directives of the http block and of one server.
func forEachProtocol(t *testing.T, test func(t *testing.T, start func(httpBlock, server string) *siteClient)) {
	t.Parallel()
	for _, proto := range []string{"http1", "http2"} {
		t.Run(proto, func(t *testing.T) {
			t.Parallel()
			test(t, func(httpBlock, server string) *siteClient {
				b := lbtest.Start(t, `events {} http { http2 on; `+httpBlock+` server { listen 127.0.0.1:8080; `+server+` } }`)
				if proto == "http2" {
					return &siteClient{b, t, newH2Client(t, b, frontAddr)}
				}
				tr := &http.Transport{DisableCompression: true}
				t.Cleanup(tr.CloseIdleConnections)
				return &siteClient{b, t, &http.Client{Transport: tr, Timeout: lbtest.Timeout}}
			})
		})
	}
}

// send sends a request with headers of the form "Name: value" and reads the response.
func (c *siteClient) send(method, path string, body io.Reader, headers ...string) (*http.Response, string, error) {
	req, err := http.NewRequest(method, "http://"+c.Addr(frontAddr)+path, body)
	if err != nil {
		return nil, "", err
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Add(name, value)
	}
	resp, err := c.client.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp, string(text), err
}

// expect sends a GET and fails the test unless the response has the status and body in want.
func (c *siteClient) expect(want, path string, headers ...string) *http.Response {
	c.t.Helper()
	resp, body, err := c.send("GET", path, nil, headers...)
	if err != nil {
		c.t.Fatalf("GET %s %q: %v", path, headers, err)
	}
	if got := fmt.Sprint(resp.StatusCode, " ", body); got != want && fmt.Sprint(resp.StatusCode) != want {
		c.t.Errorf("GET %s %q: got %.200q, want %q", path, headers, got, want)
	}
	return resp
}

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
	forEachProtocol(t, func(t *testing.T, start func(string, string) *siteClient) {
		for name, conf := range subrequestLocations {
			keys, requests := contentServer(t, `{"keys":[{"kty":"oct","k":"`+encode(secret)+`"}]}`)
			app := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, name) })
			c := start("proxy_cache_path cache keys_zone=z:1m;", `
				location / { auth_jwt api; auth_jwt_key_request /keys; proxy_pass http://`+app.Addr()+`; }
				location = /keys { internal; proxy_pass `+keys+`; `+conf+` }`)
			for _, header := range clientOnlyHeaders {
				c.expect("200 "+name, "/", bearer, header)
			}
			if n := requests.Load(); name == "cached" && n != 1 {
				t.Errorf("the cached key set was fetched %d times", n)
			}
		}
	})
}

func TestIncludesIgnoreClientHeaders(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, start func(string, string) *siteClient) {
		for name, conf := range subrequestLocations {
			part, _ := contentServer(t, "part of "+name)
			c := start("proxy_cache_path cache keys_zone=z:1m;", `default_type text/html;
				location /ssi { ssi on; return 200 '[<!--# include virtual="/part" -->]'; }
				location /addition { add_after_body /part; return 200 'page, '; }
				location = /part { proxy_pass `+part+`; `+conf+` }`)
			c.expect("200", "/part", "Accept-Encoding: gzip") // a cache now has the compressed variant
			for _, header := range clientOnlyHeaders {
				c.expect("200 [part of "+name+"]", "/ssi", header)
				c.expect("200 page, part of "+name, "/addition", header)
			}
		}
	})
}

func TestAuthRequestCacheIgnoresClientHeaders(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, start func(string, string) *siteClient) {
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
			c.expect("200", "/", "Authorization: Bearer good", "Cache-Control: "+control)
		}
		if calls := auth.Calls(); len(calls) != 1 {
			t.Errorf("requests to the authentication server: %q", calls)
		}
		c.expect("401", "/", "Authorization: Bearer bad", "Cache-Control: only-if-cached")

		// A key made of the URL alone would hand one user's result to everyone.
		c.expect("200", "/shared", "Authorization: Bearer good")
		c.expect("401", "/shared")

		// The client's method must not turn the check into a purge, whose 204 would allow the request.
		if resp, _, err := c.send("PURGE", "/", nil, "Authorization: *"); err != nil || resp.StatusCode != 401 {
			t.Errorf("PURGE: %v, %v", resp, err)
		}
	})
}

func TestBackgroundUpdateIgnoresClientHeaders(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, start func(string, string) *siteClient) {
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
			c.expect("200 old", "/")
			lbtest.Await(t, func() bool {
				resp, _, err := c.send("GET", "/", nil, header)
				return err == nil && resp.Header.Get("X-Cache") == "HIT"
			}, func() string { return "no update with " + header })
		}
	})
}

func TestMirrorIgnoresItsOwnBodyLimit(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, start func(string, string) *siteClient) {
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
			if resp, _, err := c.send("POST", "/", r); err != nil || resp.StatusCode != 200 {
				t.Fatal(resp, err)
			}
		}
		lbtest.Await(t, func() bool { return complete.Load() == 2 }, func() string { return fmt.Sprint(be.Calls()) })
	})
}
