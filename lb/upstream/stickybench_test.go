package upstream

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/sticky"
)

// stickyRequest is a benchmark request with a sticky cookie.
type stickyRequest struct {
	pool   *Pool
	args   PickArgs
	state  sticky.State
	cookie []byte
	out    []byte
}

func newStickyRequest(t testing.TB, encrypted bool) *stickyRequest {
	s := sticky.Config{Kind: sticky.Cookie, CookieName: "srv_id"}
	if encrypted {
		s.Keys = new(atomic.Pointer[sticky.KeyRing])
		s.Keys.Store(mustKeys(t, testKey(1, sticky.KeyActive), testKey(2, sticky.KeyRetiring)))
	}
	v := &stickyRequest{pool: mustPool(t, Config{Servers: servers(8), Sticky: s}, nil), out: make([]byte, 0, 128)}
	v.run()
	v.cookie = slices.Clone(v.out)
	return v
}

// run reads the cookie, picks and releases a peer, and writes the cookie.
func (v *stickyRequest) run() {
	v.args.Reset()
	v.args.Now = today * sec
	v.pool.BindSticky(&v.args, &v.state, v.cookie, today)
	if _, err := v.pool.Pick(&v.args); err != nil {
		panic(err)
	}
	v.pool.Release(&v.args, AttemptOutcome{Now: v.args.Now, Status: 200, HeaderTime: time.Millisecond})
	v.out = v.pool.AppendStickyID(v.out[:0], &v.args, &v.state, today)
}

func TestStickyDoesNotAllocate(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		v := newStickyRequest(t, encrypted)
		if n := testing.AllocsPerRun(100, v.run); n != 0 {
			t.Errorf("encrypted %t: %v allocations for a client that has a cookie", encrypted, n)
		}
		v.cookie = nil
		if n := testing.AllocsPerRun(100, v.run); n != 0 {
			t.Errorf("encrypted %t: %v allocations for a client that has none", encrypted, n)
		}
	}
}

// TestStickyIsFast limits the best time for decrypting and picking. The limit is several times the usual cost, to allow
// for slow or loaded machines.
func TestStickyIsFast(t *testing.T) {
	testtier.Timed(t)
	if testing.CoverMode() != "" {
		return // instrumentation would dominate the time
	}
	best := func(bound time.Duration, f func()) time.Duration {
		least := time.Hour
		for end := time.Now().Add(30 * time.Second); least > bound && time.Now().Before(end); {
			begin := time.Now()
			for range 20 {
				f()
			}
			least = min(least, time.Since(begin)/20)
		}
		return least
	}
	const openBound, pickBound = 30 * time.Microsecond, 5 * time.Microsecond
	v := newStickyRequest(t, true)
	open := best(openBound, func() {
		v.args.Reset()
		v.pool.BindSticky(&v.args, &v.state, v.cookie, today)
		if v.args.StickyServerID == 0 {
			t.Fatal("the cookie was not decrypted")
		}
	})
	id := v.args.StickyServerID
	pick := best(pickBound, func() {
		v.args.Reset()
		v.args.StickyServerID = id
		_, _ = v.pool.Pick(&v.args) // one of the eight servers is always available
		v.pool.Release(&v.args, AttemptOutcome{HeaderTime: -1})
	})
	t.Logf("open %v, pick and release %v", open, pick)
	if open > openBound || pick > pickBound {
		t.Errorf("opening takes %v, a sticky pick with its release %v", open, pick)
	}
}

// BenchmarkSticky measures the overhead of a sticky cookie.
func BenchmarkSticky(b *testing.B) {
	for name, encrypted := range map[string]bool{"plain": false, "sealed": true} {
		b.Run(name, func(b *testing.B) {
			v := newStickyRequest(b, encrypted)
			b.ReportAllocs()
			for b.Loop() {
				v.run()
			}
		})
	}
	b.Run("pick", func(b *testing.B) {
		v := newStickyRequest(b, true)
		v.run()
		id := v.args.StickyServerID
		b.ReportAllocs()
		for b.Loop() {
			v.args.Reset()
			v.args.StickyServerID = id
			_, _ = v.pool.Pick(&v.args) // one of the eight servers is always available
			v.pool.Release(&v.args, AttemptOutcome{HeaderTime: -1})
		}
	})
}
