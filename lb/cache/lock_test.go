package cache_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/request"
)

// slowBody delivers one chunk per second.
type slowBody struct{ scriptBody }

func (b *slowBody) Next() (request.Chunk, error) {
	time.Sleep(time.Second)
	return b.scriptBody.Next()
}

// origin is a fake upstream with configurable latency.
type origin struct {
	fetches   atomic.Int32
	latency   time.Duration
	headers   string // "Name: value|Name: value"
	chunks    []string
	truncates bool
	failure   request.FetchFailure
}

func (o *origin) fetch(r *request.Request) (request.ResponseBody, request.Action) {
	o.fetches.Add(1)
	time.Sleep(o.latency)
	r.FetchFailure = o.failure
	if o.failure != request.FailureNone {
		return nil, r.Reject(502)
	}
	r.UpstreamHeader.Reset(nil)
	for _, f := range strings.Split(o.headers, "|") {
		if name, value, ok := strings.Cut(f, ": "); ok {
			r.UpstreamHeader.Add([]byte(name), []byte(value))
		}
	}
	r.Response.Status = 200
	r.Response.ReasonPhrase = nil
	r.Response.Length = int64(len(strings.Join(o.chunks, "")))
	if o.truncates {
		r.Response.Length++
	}
	if r.FetchOptions.ETag != nil {
		r.Response.Status = 304
		r.Response.Length = 0
		return &scriptBody{}, request.Next
	}
	return &slowBody{scriptBody{chunks: append([]string(nil), o.chunks...), truncates: o.truncates}}, request.Next
}

// requestConcurrently sends n identical requests at once and counts the responses by cache status, body and duration in
// seconds.
func (w *fixture) requestConcurrently(n int, lines ...string) map[string]int {
	var mu sync.Mutex
	var wg sync.WaitGroup
	got := map[string]int{}
	for range n {
		r := w.newRequest(lines)
		wg.Go(func() {
			began := time.Now()
			text := "none"
			body, _ := w.c.Fetch(r)
			if body != nil {
				var err error
				text, err = readAll(body, r)
				if err != nil {
					text += " broken"
				}
				body.Close()
			}
			mu.Lock()
			defer mu.Unlock()
			got[strings.TrimSpace(r.Cache.Status.String()+" "+text+" "+time.Since(began).String())]++
		})
	}
	wg.Wait()
	return got
}

// TestLockCollapsesFetches checks how many fetches concurrent requests cause, and what each request receives.
func TestLockCollapsesFetches(t *testing.T) {
	t.Parallel()
	const lock = "proxy_cache_lock on; proxy_cache_valid 10s;"
	for _, c := range []struct {
		name, conf string
		origin     *origin
		before     string // a request sent first, followed by a pause of wait
		wait       time.Duration
		lines      []string
		fetches    int32
		want       map[string]int
	}{
		{name: "no lock: as many as there are requests, as in nginx", conf: "proxy_cache_valid 10s;",
			origin: &origin{chunks: []string{"a"}}, fetches: 5, want: map[string]int{"MISS a 2s": 5}},
		{name: "lock: one, whose bytes all get as they arrive", conf: lock,
			origin: &origin{latency: time.Second, chunks: []string{"a", "b"}}, fetches: 1, want: map[string]int{"MISS ab 4s": 1, "HIT ab 3s": 4}},
		{name: "not for sharing: all go on when that is known", conf: lock,
			origin: &origin{latency: time.Second, headers: "Cache-Control: private", chunks: []string{"a"}}, fetches: 5,
			want: map[string]int{"MISS a 3s": 1, "MISS a 4s": 4}},
		{name: "max-age=0: all go on when that is known", conf: lock,
			origin: &origin{latency: time.Second, headers: `Cache-Control: max-age=0|ETag: "1"`, chunks: []string{"a"}}, fetches: 5,
			want: map[string]int{"MISS a 3s": 1, "MISS a 4s": 4}},
		{name: "max-age=0, stored: nobody waits", conf: lock, before: "GET /",
			origin: &origin{latency: time.Second, headers: `Cache-Control: max-age=0|ETag: "1"`, chunks: []string{"a"}}, fetches: 6,
			want: map[string]int{"REVALIDATED a 1s": 5}},
		{name: "too short for min-fresh: nobody waits twice", conf: lock, before: "GET /", wait: 20 * time.Second,
			lines:  []string{"GET /", "Cache-Control: min-fresh=60"},
			origin: &origin{latency: time.Second, headers: `ETag: "1"`, chunks: []string{"a"}}, fetches: 6,
			want: map[string]int{"REVALIDATED a 1s": 1, "REVALIDATED a 2s": 4}},
		{name: "timeout: then without the cache", conf: lock + "proxy_cache_lock_timeout 2s; proxy_cache_lock_age 1m;",
			origin: &origin{latency: 5 * time.Second, chunks: []string{"a"}}, fetches: 5, want: map[string]int{"MISS a 7s": 1, "MISS a 9s": 4}},
		{
			name:    "age: then one more may try",
			conf:    lock + "proxy_cache_lock_timeout 1m; proxy_cache_lock_age 1500ms;",
			origin:  &origin{latency: 3 * time.Second, chunks: []string{"a"}},
			fetches: 3,
			want:    map[string]int{"MISS a 5s": 1, "MISS a 6.5s": 1, "MISS a 8s": 1, "HIT a 4.5s": 2},
		},
		{name: "a fetch that fails: the next one tries", conf: lock,
			origin: &origin{latency: time.Second, failure: request.FailureConnection}, fetches: 5,
			want: map[string]int{"MISS none 1s": 1, "MISS none 2s": 1, "MISS none 3s": 1, "MISS none 4s": 1, "MISS none 5s": 1}},
		{name: "one that breaks off looks so to all", conf: lock,
			origin: &origin{chunks: []string{"a"}, truncates: true}, fetches: 1, want: map[string]int{"MISS a broken 2s": 1, "HIT a broken 2s": 4}},
		{
			name:    "expired, lock: one",
			conf:    lock,
			origin:  &origin{chunks: []string{"a"}},
			before:  "GET /",
			wait:    20 * time.Second,
			fetches: 2,
			want:    map[string]int{"EXPIRED a 2s": 1, "HIT a 1s": 4},
		},
		{name: "expired, revalidated: one", conf: lock,
			origin: &origin{latency: time.Second, headers: `ETag: "1"`, chunks: []string{"a"}}, before: "GET /", wait: 20 * time.Second, fetches: 2,
			want: map[string]int{"REVALIDATED a 1s": 1, "HIT a 1s": 4}},
		{
			name:    "expired, updating: the others do not wait",
			conf:    "proxy_cache_valid 10s; proxy_cache_use_stale updating;",
			origin:  &origin{chunks: []string{"a"}},
			before:  "GET /",
			wait:    20 * time.Second,
			fetches: 2,
			want:    map[string]int{"EXPIRED a 2s": 1, "UPDATING a 0s": 4},
		},
		{
			name:    "stale-while-revalidate: nobody waits",
			conf:    "",
			origin:  &origin{headers: "Cache-Control: max-age=10, stale-while-revalidate=100", chunks: []string{"a"}},
			before:  "GET /",
			wait:    20 * time.Second,
			fetches: 2,
			want:    map[string]int{"STALE a 0s": 1, "UPDATING a 0s": 4},
		},
		{name: "clients' no-cache: one question a second", conf: "proxy_cache_valid 1h;",
			origin: &origin{latency: time.Second / 2, headers: `ETag: "1"`, chunks: []string{"a"}}, before: "GET /", wait: 20 * time.Second,
			lines: []string{"GET /", "Cache-Control: no-cache"}, fetches: 2, want: map[string]int{"REVALIDATED a 500ms": 1, "HIT a 500ms": 4}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, c.conf)
				defer w.z.Close()
				w.fetch = c.origin.fetch
				if c.before != "" {
					w.requestConcurrently(1, c.before)
					time.Sleep(c.wait)
				}
				lines := c.lines
				if lines == nil {
					lines = []string{"GET /"}
				}
				got := w.requestConcurrently(5, lines...)
				synctest.Wait()
				time.Sleep(time.Minute) // let background updates finish
				if n := c.origin.fetches.Load(); n != c.fetches {
					t.Errorf("%d fetches, want %d", n, c.fetches)
				}
				for text, n := range c.want {
					if got[text] != n {
						t.Errorf("%v, want %v", got, c.want)
						break
					}
				}
			})
		})
	}
}

// TestFetchEndsBetweenLookupAndLock checks that a request does not fetch a response that was stored just after its lookup.
func TestFetchEndsBetweenLookupAndLock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_lock on; proxy_cache_valid 10s;")
		defer w.z.Close()
		w.fetch = (&origin{chunks: []string{"a"}}).fetch
		for _, state := range []string{"missing", "expired"} {
			if !w.c.FetchesAfterPause(w.newRequest([]string{"GET /"}), w.z, func() {}) {
				t.Errorf("the %s response is not fetched", state)
			}
			if w.c.FetchesAfterPause(w.newRequest([]string{"GET /"}), w.z, func() { w.requestConcurrently(1, "GET /") }) {
				t.Errorf("the %s response is fetched twice", state)
			}
			time.Sleep(time.Minute)
		}
	})
}

// TestVariantsUnderLock checks that concurrent requests for two variants each get the right one, with one fetch per
// variant.
func TestVariantsUnderLock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_lock on; proxy_cache_valid 1h;")
		defer w.z.Close()
		o := &origin{headers: "Vary: Accept", chunks: []string{"x"}}
		w.fetch = func(r *request.Request) (request.ResponseBody, request.Action) {
			accept, _ := r.Header.Find([]byte("Accept"))
			body, action := o.fetch(r)
			body.(*slowBody).chunks = []string{string(accept)}
			return body, action
		}
		var wg sync.WaitGroup
		for _, a := range []string{"a", "b"} {
			wg.Go(func() {
				for text := range w.requestConcurrently(3, "GET /", "Accept: "+a) {
					if !strings.Contains(text, " "+a+" ") {
						t.Errorf("asked for %s, got %q", a, text)
					}
				}
			})
		}
		wg.Wait()
		if n := o.fetches.Load(); n > 4 {
			t.Errorf("%d fetches", n)
		}
	})
}

// TestFillSurvivesClientDisconnect checks that a response is stored, and fully served to others, after the client that
// started the fetch disconnects.
func TestFillSurvivesClientDisconnect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_lock on; proxy_cache_valid 1h;")
		defer w.z.Close()
		o := &origin{chunks: []string{"a", "b", "c"}}
		w.fetch = o.fetch
		first := w.newRequest([]string{"GET /"})
		body, _ := w.c.Fetch(first)
		if !first.FetchOptions.IgnoreClientAbort {
			t.Error("the fetch ends with its client")
		}
		if p, err := body.Next(); string(p.Bytes) != "a" || err != nil {
			t.Fatal(p, err)
		}
		others := make(chan map[string]int)
		go func() { others <- w.requestConcurrently(2, "GET /") }()
		synctest.Wait()
		body.Close()
		if got := <-others; got["HIT abc 2s"] != 2 {
			t.Errorf("the others got %v", got)
		}
		if got := w.requestConcurrently(1, "GET /"); got["HIT abc 0s"] != 1 || o.fetches.Load() != 1 {
			t.Errorf("afterwards: %v, %d fetches", got, o.fetches.Load())
		}
	})
}

// disconnectingOut is an Out whose client disconnects after a delay.
type disconnectingOut struct {
	request.DiscardWriter
	after time.Duration
}

func (l *disconnectingOut) Watch(gone func()) { time.AfterFunc(l.after, gone) }

// TestClientDisconnectsWhileWaitingForLock checks that such a request ends immediately and is reported as closed by the
// client.
func TestClientDisconnectsWhileWaitingForLock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_lock on; proxy_cache_valid 1h;")
		defer w.z.Close()
		o := &origin{latency: 4 * time.Second, chunks: []string{"a"}}
		w.fetch = o.fetch
		done := make(chan map[string]int)
		go func() { done <- w.requestConcurrently(1, "GET /") }()
		synctest.Wait()
		r := w.newRequest([]string{"GET /"})
		r.Out = &disconnectingOut{after: time.Second}
		began := time.Now()
		body, action := w.c.Fetch(r)
		if body != nil || action != request.SendStatusPage || r.Response.Status != 499 || !r.Response.Aborted || time.Since(began) != time.Second {
			t.Errorf("%v, %v, %d after %v", body, action, r.Response.Status, time.Since(began))
		}
		<-done
	})
}

// TestZoneCloseCancelsRefresh checks that a background update does not outlive its zone.
func TestZoneCloseCancelsRefresh(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		left := make(chan struct{})
		o := &origin{headers: "Cache-Control: max-age=10, stale-while-revalidate=100", chunks: []string{"a"}}
		w.fetch = func(r *request.Request) (request.ResponseBody, request.Action) {
			if o.fetches.Load() == 0 {
				return o.fetch(r)
			}
			r.Out.Watch(func() { close(left) })
			defer r.Out.Unwatch()
			<-left // an upstream that never responds
			return nil, r.Reject(502)
		}
		w.requestConcurrently(1, "GET /")
		time.Sleep(20 * time.Second)
		if got := w.requestConcurrently(1, "GET /"); got["STALE a 0s"] != 1 {
			t.Error(got)
		}
		synctest.Wait()
		w.z.Close() // waits for the refresh
	})
}

func TestResponseServedWhenStoreRejectsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_valid 1h;")
		defer w.z.Close()
		w.fetch = (&origin{chunks: []string{"a"}}).fetch
		target := "/" + strings.Repeat("x", 40<<10) // a key that is too long
		for range 2 {
			if got := w.requestConcurrently(1, "GET "+target); got["MISS a 2s"] != 1 {
				t.Error(got)
			}
		}
	})
}

func TestUnstoredResponsesAreCounted(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		conf, headers string
		status        request.CacheStatus
		stored        int64
	}{
		{"", "", request.CacheMiss, 1},
		{"", "Cache-Control: private", request.CacheMiss, 0},
		{"proxy_cache_min_uses 2;", "", request.CacheMiss, 0},
		{"proxy_cache_bypass 1; proxy_no_cache 1;", "", request.CacheBypass, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, "proxy_cache_valid 1h; "+c.conf)
			defer w.z.Close()
			w.fetch = (&origin{headers: c.headers, chunks: []string{"abc"}}).fetch
			r := w.newRequest([]string{"GET /"})
			body, _ := w.c.Fetch(r)
			r.Response.BodyBytesSent = 3
			body.Close()
			if got, want := w.z.CountsForStatus(c.status), (cache.StatusCounts{
				Responses:     1,
				Bytes:         3,
				ResponsesKept: c.stored,
				BytesKept:     3 * c.stored,
			}); got != want {
				t.Errorf("%+v: got %+v, want %+v", c, got, want)
			}
		})
	}
}

// TestHEADDoesNotWaitForBody checks that a HEAD request is answered immediately while the body is fetched and stored.
func TestHEADDoesNotWaitForBody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_valid 1h;")
		defer w.z.Close()
		o := &origin{chunks: []string{"a", "b", "c"}}
		w.fetch = o.fetch
		r := w.newRequest([]string{"HEAD /"})
		body, _ := w.c.Fetch(r)
		began := time.Now()
		if _, err := readAll(body, r); err != nil || time.Since(began) != 0 || r.Response.Length != 3 {
			t.Errorf("%v, %d bytes after %v", err, r.Response.Length, time.Since(began))
		}
		body.Close()
		if got := w.requestConcurrently(1, "GET /"); got["HIT abc 0s"] != 1 {
			t.Error(got)
		}
	})
}

// A panic during a background update ends only that update.
func TestPanicInBackgroundRefresh(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "proxy_cache_valid 1s; proxy_cache_use_stale updating; proxy_cache_background_update on;")
		defer w.z.Close()
		w.fetch = (&origin{chunks: []string{"a"}}).fetch
		w.requestConcurrently(1, "GET /")
		time.Sleep(time.Minute)
		updates := 0
		w.fetch = func(*request.Request) (request.ResponseBody, request.Action) {
			updates++
			panic("fault")
		}
		for want := 1; want <= 2; want++ {
			got := w.requestConcurrently(1, "GET /")
			synctest.Wait()
			if got["STALE a 0s"] != 1 || updates != want {
				t.Errorf("%v after %d updates", got, updates)
			}
		}
	})
}
