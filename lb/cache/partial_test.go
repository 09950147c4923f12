package cache_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// forwardRangeConf configures a location that forwards the client's Range header.
const forwardRangeConf = "proxy_cache_key k; proxy_cache_valid 200 206 1h; proxy_set_header Range $http_range;"

// serveRanges makes o the upstream and has it serve the requested ranges of text.
func (w *fixture) serveRanges(o *origin, text string) {
	w.fetch = func(r *request.Request) (request.ResponseBody, request.Action) {
		value := r.FetchOptions.Range
		if value == nil {
			value, _ = r.Header.Get(request.HeaderRange)
		}
		body, action := o.fetch(r)
		from := 0
		to := len(text) - 1
		if _, err := fmt.Sscanf(string(value), "bytes=%d-%d", &from, &to); err == nil {
			r.Response.Status = 206
			r.UpstreamHeader.Add([]byte("Content-Range"), fmt.Appendf(nil, "bytes %d-%d/%d", from, to, len(text)))
		}
		r.Response.Length = int64(to + 1 - from)
		body.(*slowBody).chunks = []string{text[from : to+1]}
		return body, action
	}
}

// TestMissingPartUnderLock checks that concurrent requests for a partly stored response cause one fetch of the missing
// range.
func TestMissingPartUnderLock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_lock on;"+forwardRangeConf)
		defer w.z.Close()
		o := &origin{latency: time.Second, headers: `ETag: "1"`}
		w.serveRanges(o, "abcd")
		if got := w.requestConcurrently(2, "GET /", "Range: bytes=0-1"); got["MISS ab 3s"] != 1 || got["MISS ab 4s"] != 1 {
			t.Error(got)
		}
		if got := w.requestConcurrently(5, "GET /"); got["MISS abcd 2s"] != 1 || got["HIT abcd 2s"] != 4 || o.fetches.Load() != 3 {
			t.Errorf("%v, %d fetches", got, o.fetches.Load())
		}
	})
}

// TestCoveredPartsAreRemoved checks that a larger part or the full response replaces the parts it contains, and that
// the number of parts is limited.
func TestCoveredPartsAreRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, forwardRangeConf)
		defer w.z.Close()
		text := fmt.Sprintf("%0100d", 0)
		w.serveRanges(&origin{headers: `ETag: "1"`}, text)
		for _, c := range []struct {
			from, to, parts int
		}{{2, 3, 1}, {6, 9, 2}, {5, 7, 3}, {2, 8, 2}, {0, 9, 1}} {
			w.requestConcurrently(1, "GET /", fmt.Sprintf("Range: bytes=%d-%d", c.from, c.to))
			if n := len(w.z.PartialResponseKeys(store.KeyOf([]byte("k")))); n != c.parts {
				t.Errorf("after bytes %d to %d there are %d parts, not %d", c.from, c.to, n, c.parts)
			}
		}
		for i := range 40 {
			w.requestConcurrently(1, "GET /", fmt.Sprintf("Range: bytes=%d-%d", 10+2*i, 10+2*i))
		}
		if n := len(w.z.PartialResponseKeys(store.KeyOf([]byte("k")))); n != 32 {
			t.Errorf("%d parts are kept", n)
		}
		if got := w.requestConcurrently(1, "GET /"); len(got) != 1 || len(w.z.PartialResponseKeys(store.KeyOf([]byte("k")))) != 0 {
			t.Error("parts remain after the full response was stored")
		}
	})
}

// TestExpiredPartsAreEvicted checks that expired parts make room for new ones.
func TestExpiredPartsAreEvicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_key k; proxy_cache_valid 206 1m; proxy_set_header Range $http_range;")
		defer w.z.Close()
		w.serveRanges(&origin{headers: `ETag: "1"`}, fmt.Sprintf("%0100d", 0))
		for i := range 32 {
			w.requestConcurrently(1, "GET /", fmt.Sprintf("Range: bytes=%d-%d", 2*i, 2*i))
		}
		time.Sleep(time.Minute)
		w.requestConcurrently(1, "GET /", "Range: bytes=90-91")
		if got := w.requestConcurrently(1, "GET /", "Range: bytes=90-91"); got["HIT 00 0s"] != 1 {
			t.Error(got)
		}
	})
}
