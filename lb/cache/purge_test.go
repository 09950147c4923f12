package cache_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

// TestPurgeAppliesToInflightFetches checks that a response requested before a purge is neither stored nor served to
// later requests, whenever it arrives.
func TestPurgeAppliesToInflightFetches(t *testing.T) {
	t.Parallel()
	const valid = "proxy_cache_valid 1h; proxy_cache_key $uri; proxy_cache_purge $http_x_purge; "
	for _, c := range []struct {
		name, conf string
		target     string        // purge target
		old        string        // headers of a stale stored response
		latency    time.Duration // upstream latency; the body takes 2 s more
		at         time.Duration // time of the purge, relative to the first request
		first      string        // expected result of the first request
	}{
		{name: "before the headers", target: "/a", latency: 2 * time.Second, at: time.Second, first: "MISS old 4s"},
		{name: "before the headers, by prefix", target: "/*", latency: 2 * time.Second, at: time.Second, first: "MISS old 4s"},
		{name: "in the body", target: "/a", at: time.Second / 2, first: "MISS old 2s"},
		{name: "in the body, by prefix", target: "/*", at: time.Second / 2, first: "MISS old 2s"},
		{name: "before the headers, under a lock", conf: "proxy_cache_lock on;", target: "/a", latency: 2 * time.Second, at: time.Second, first: "MISS old 4s"},
		{
			name:    "before the headers, under a lock, by prefix",
			conf:    "proxy_cache_lock on;",
			target:  "/*",
			latency: 2 * time.Second,
			at:      time.Second,
			first:   "MISS old 4s",
		},
		{name: "in the body, under a lock", conf: "proxy_cache_lock on;", target: "/a", at: time.Second / 2, first: "MISS old 2s"},
		{name: "in the body, under a lock, by prefix", conf: "proxy_cache_lock on;", target: "/*", at: time.Second / 2, first: "MISS old 2s"},
		{
			name:    "a revalidation",
			target:  "/a",
			old:     `Cache-Control: max-age=1|ETag: "1"`,
			latency: 2 * time.Second,
			at:      time.Second,
			first:   "REVALIDATED old 2s",
		},
		{
			name:    "a revalidation, by prefix",
			target:  "/*",
			old:     `Cache-Control: max-age=1|ETag: "1"`,
			latency: 2 * time.Second,
			at:      time.Second,
			first:   "REVALIDATED old 2s",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, valid+c.conf)
				defer w.z.Close()
				var now atomic.Pointer[origin]
				w.fetch = func(r *request.Request) (request.ResponseBody, request.Action) { return now.Load().fetch(r) }
				if c.old != "" {
					now.Store(&origin{headers: c.old, chunks: []string{"old"}})
					w.requestConcurrently(1, "GET /a")
					time.Sleep(10 * time.Second)
				}
				now.Store(&origin{latency: c.latency, headers: strings.Replace(c.old, "=1|", "=1000|", 1), chunks: []string{"old"}})
				first := make(chan map[string]int, 1)
				go func() { first <- w.requestConcurrently(1, "GET /a") }()
				time.Sleep(c.at)
				synctest.Wait()
				now.Store(&origin{chunks: []string{"new"}})
				r := w.newRequest([]string{"GET " + c.target, "X-Purge: 1"})
				if body, _ := w.c.Fetch(r); body != nil || r.Response.Status != 204 {
					t.Errorf("purge status = %d, want 204", r.Response.Status)
				}
				if got := w.requestConcurrently(1, "GET /a"); got["MISS new 2s"] != 1 {
					t.Errorf("after the purge: %v", got)
				}
				if got := <-first; got[c.first] != 1 {
					t.Errorf("the request before the purge: %v, want %s", got, c.first)
				}
				time.Sleep(time.Minute)
				if got := w.requestConcurrently(1, "GET /a"); got["HIT new 0s"] != 1 {
					t.Errorf("later: %v", got)
				}
			})
		})
	}
}
