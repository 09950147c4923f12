package cache_test

import (
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

// personalResponse is the set of headers of a response that differs for each user.
type personalResponse struct {
	headers []string
	// storedByNginx says that nginx stores the response, given a proxy_cache_valid, and so gives it to other users.
	storedByNginx bool
	// lifetime and staleWindow are the ages up to which the headers allow sharing: while fresh, and then while stale.
	lifetime, staleWindow time.Duration
}

func personalResponses() []personalResponse {
	const s = time.Second
	return []personalResponse{
		{storedByNginx: true},
		{headers: []string{"Cache-Control: max-age=2"}, storedByNginx: true},
		{headers: []string{"Cache-Control: public, max-age=0"}},
		{headers: []string{"Cache-Control: max-age=0, must-revalidate"}},
		{headers: []string{"Cache-Control: s-maxage=0"}},
		{headers: []string{"Cache-Control: max-age=0", "Age: old", "Date: Fri, 31 Dec 1999 23:00:00 GMT"}},
		{headers: []string{"Cache-Control: no-cache"}},
		{headers: []string{"Cache-Control: no-cache, stale-while-revalidate=60"}},
		{headers: []string{"Cache-Control: private, max-age=60"}},
		{headers: []string{"Cache-Control: no-store"}},
		{headers: []string{"Cache-Control: no-store, must-understand"}},
		{headers: []string{`Cache-Control: private="X-User"`}},
		{headers: []string{`Cache-Control: no-cache="Set-Cookie"`, "Set-Cookie: a=b"}},
		{headers: []string{"Cache-Control: private", "CDN-Cache-Control: must-revalidate"}},
		{headers: []string{"Expires: 0"}},
		{headers: []string{"Expires: " + time.Unix(0, 0).UTC().Format(http.TimeFormat)}},
		{headers: []string{"X-Accel-Expires: 0"}},
		{headers: []string{"Set-Cookie: a=b"}},
		{headers: []string{"Cache-Control: max-age=0, stale-while-revalidate=3"}, staleWindow: 3 * s},
		{headers: []string{"Cache-Control: max-age=0, stale-if-error=3"}, staleWindow: 3 * s},
		{headers: []string{`Cache-Control: private="X-User", max-age=2`}, lifetime: 2 * s},
		{headers: []string{"Cache-Control: no-store", "CDN-Cache-Control: max-age=2"}, lifetime: 2 * s},
		{headers: []string{"Cache-Control: private", "CDN-Cache-Control: max-age=1, stale-while-revalidate=2"}, lifetime: s, staleWindow: 2 * s},
	}
}

// personalOrigin responds with the name of the user, and the time at which it sent the headers.
type personalOrigin struct {
	response  personalResponse
	validator string // a header, or ""; only one with USER differs between users
	latency   time.Duration
	chunks    int // a second apart

	mu          sync.Mutex
	validatedAt map[string]time.Time // by user
}

func (o *personalOrigin) fetch(r *request.Request) (request.ResponseBody, request.Action) {
	time.Sleep(o.latency)
	user, _ := r.Header.Get(request.HeaderCookie)
	r.FetchFailure = request.FailureNone
	if strings.HasSuffix(string(user), "unlucky") {
		r.FetchFailure = request.FailureConnection
		return nil, r.Reject(502)
	}
	o.mu.Lock()
	o.validatedAt[string(user)] = time.Now()
	o.mu.Unlock()
	r.UpstreamHeader.Reset(nil)
	for _, line := range o.response.headers {
		name, value, _ := strings.Cut(line, ": ")
		r.UpstreamHeader.Add([]byte(name), []byte(value))
	}
	name, value, hasValidator := strings.Cut(strings.Replace(o.validator, "USER", string(user), 1), ": ")
	if hasValidator {
		r.UpstreamHeader.Add([]byte(name), []byte(value))
	}
	r.Response.ReasonPhrase = nil
	if hasValidator && (string(r.FetchOptions.ETag) == value || string(r.FetchOptions.LastModified) == value) {
		r.Response.Status = 304
		r.Response.Length = 0
		return &scriptBody{}, request.Next
	}
	body := scriptBody{chunks: append([]string{string(user)}, slices.Repeat([]string{"."}, o.chunks)...)}
	r.Response.Status = 200
	r.Response.Length = body.Remaining()
	if o.chunks > 0 {
		return &slowBody{body}, request.Next
	}
	return &body, request.Next
}

// randomSubset returns the elements of list, each with a probability of one half.
func randomSubset(random *rand.Rand, list ...string) []string {
	return slices.DeleteFunc(list, func(string) bool { return random.IntN(2) == 0 })
}

// TestResponsesAreSharedOnlyIfAllowed checks that no user gets a response that was fetched for another, unless nginx stores such a
// response, or its headers allow sharing it at that age.
func TestResponsesAreSharedOnlyIfAllowed(t *testing.T) {
	t.Parallel()
	responses := personalResponses()
	validators := []string{"", `ETag: "USER"`, `ETag: "USER"`, `ETag: W/"size-and-time"`, "Last-Modified: Fri, 31 Dec 1999 23:00:00 GMT"}
	shared := 0
	for seed := range 24 * len(responses) {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		conf := strings.Join(randomSubset(random, "proxy_cache_valid 5s;", "proxy_cache_lock on;", "proxy_cache_background_update on;",
			"proxy_cache_use_stale updating error timeout http_500;", "proxy_cache_revalidate on;"), " ")
		if random.IntN(8) == 0 {
			conf += " proxy_cache_rfc off;"
		}
		origin := &personalOrigin{
			response:    responses[seed%len(responses)],
			validator:   validators[random.IntN(len(validators))],
			latency:     time.Duration(random.IntN(4)) * 300 * time.Millisecond,
			chunks:      random.IntN(2) * random.IntN(6),
			validatedAt: map[string]time.Time{},
		}
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, conf)
			defer w.z.Close()
			w.fetch = origin.fetch
			for _, age := range w.agesOfOthersResponses(random, origin) {
				shared++
				if !origin.response.storedByNginx && age >= origin.response.lifetime+origin.response.staleWindow {
					t.Fatalf("seed %d: with %q, a user got another's response with %q at the age of %v", seed, conf, origin.response.headers, age)
				}
			}
		})
	}
	if shared == 0 {
		t.Error("no response was shared, not even a public one")
	}
}

// agesOfOthersResponses sends overlapping requests of several users. It returns the age of each response that went to another user
// than it was fetched for.
func (w *fixture) agesOfOthersResponses(random *rand.Rand, o *personalOrigin) (ages []time.Duration) {
	var requests sync.WaitGroup
	for range 20 {
		user := []string{"ann", "bob", "cy", "unlucky"}[random.IntN(4)]
		lines := []string{"GET /", "Cookie: " + user}
		if random.IntN(5) == 0 {
			lines = append(lines, "Cache-Control: max-stale")
		}
		r := w.newRequest(lines)
		requests.Go(func() {
			body, _ := w.c.Fetch(r)
			if body == nil {
				return
			}
			defer body.Close()
			o.mu.Lock()
			since := map[string]time.Duration{}
			for owner, at := range o.validatedAt {
				since[owner] = r.Start.Sub(at)
			}
			o.mu.Unlock()
			text, _ := readAll(body, r)
			if owner := strings.TrimRight(text, "."); owner != user {
				o.mu.Lock()
				ages = append(ages, max(since[owner], 0))
				o.mu.Unlock()
			}
		})
		time.Sleep(time.Duration(random.IntN(3)*random.IntN(1000)) * time.Millisecond)
	}
	requests.Wait()
	time.Sleep(time.Minute) // let background updates finish
	return ages
}
