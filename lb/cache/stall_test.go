package cache_test

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

// stalledBody delivers its first chunk at once and each later one after a minute.
type stalledBody struct {
	scriptBody
	started bool
}

func (b *stalledBody) Next() (request.Chunk, error) {
	if b.started {
		time.Sleep(time.Minute)
	}
	b.started = true
	return b.scriptBody.Next()
}

func TestLockLimitsApplyToStalledBody(t *testing.T) {
	t.Parallel()
	for conf, want := range map[string]map[string]int{
		"proxy_cache_lock_timeout 3s; proxy_cache_lock_age 1h;": {"MISS xy 2m0s": 1, "MISS a 5s": 2},
		"proxy_cache_lock_timeout 1h; proxy_cache_lock_age 3s;": {"MISS xy 2m0s": 1, "MISS a 5s": 1, "HIT a 4s": 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, "proxy_cache_lock on; proxy_cache_valid 1h;"+conf)
			defer w.z.Close()
			o := &origin{chunks: []string{"a"}}
			w.fetch = func(r *request.Request) (request.ResponseBody, request.Action) {
				first := o.fetches.Load() == 0
				body, action := o.fetch(r)
				if first {
					body = &stalledBody{scriptBody: scriptBody{chunks: []string{"x", "y"}}}
					r.Response.Length = 2
				}
				return body, action
			}
			if got := w.requestConcurrently(3, "GET /"); !maps.Equal(got, want) {
				t.Errorf("%s got %v, want %v", conf, got, want)
			}
		})
	}
}

func TestLockSharesBodyThatKeepsArriving(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_lock on; proxy_cache_valid 1h; proxy_cache_lock_timeout 2s; proxy_cache_lock_age 2s;")
		defer w.z.Close()
		o := &origin{chunks: []string{"a", "b", "c", "d", "e", "f"}}
		w.fetch = o.fetch
		go w.requestConcurrently(1, "GET /")
		time.Sleep(3500 * time.Millisecond)
		if got := w.requestConcurrently(2, "GET /"); got["HIT abcdef 2.5s"] != 2 || o.fetches.Load() != 1 {
			t.Errorf("%v after %d fetches", got, o.fetches.Load())
		}
		time.Sleep(time.Second) // the first request reads the end of the body
	})
}

func TestBare304RenewsEntryWithRFCOff(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ conf, stored, confirmed string }{
		{"", "Cache-Control: max-age=10", ""},
		{"", "X-Accel-Expires: 10", "Cache-Control: public"},
		{"", "Cache-Control: max-age=10", "Cache-Control: max-age=10|Set-Cookie: a=b"},
		{"proxy_cache_valid 1s;", "Cache-Control: max-age=10", ""},
		{"proxy_cache_valid 10s;", "Expires: Sat, 01 Jan 2000 00:00:10 GMT", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, "proxy_cache_rfc off; proxy_cache_revalidate on;"+c.conf)
			defer w.z.Close()
			o := &origin{headers: `ETag: "1"|` + c.stored, chunks: []string{"a"}}
			w.fetch = o.fetch
			w.requestConcurrently(1, "GET /")
			o.headers = c.confirmed
			for _, step := range []struct {
				after time.Duration
				want  string
			}{{20 * time.Second, "REVALIDATED a 0s"}, {5 * time.Second, "HIT a 0s"}, {20 * time.Second, "REVALIDATED a 0s"}} {
				time.Sleep(step.after)
				if got := w.requestConcurrently(1, "GET /"); got[step.want] != 1 {
					t.Errorf("%v: got %v, want %s", c, got, step.want)
				}
			}
		})
	}
}
