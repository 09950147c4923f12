package discovery

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

// answerOf returns an answer with an address for each letter.
func answerOf(letters string) *dnsAnswer {
	a := &dnsAnswer{}
	for _, c := range []byte(letters) {
		a.addrs = append(a.addrs, netip.AddrFrom4([4]byte{10, 0, 0, c}))
	}
	a.addrs = normalizeAddrs(a.addrs)
	return a
}

func TestRotationIsToldFromDeployments(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	for _, c := range []struct {
		name, answers string
		want          time.Duration // the longest time for which a server is kept
	}{
		{"rolling restart", "abcd bcd acd abd abc abcd bcd acd abd abc bcd acd abd abc bcd acd", 0},
		{"rolling restart of nine", "abcdefghi bcdefghi acdefghi abdefghi abcefghi", 0},
		{"rolling replacement", "abc bcd cde def efg", 0},
		{"replacement that reuses addresses", "abc bcd cda dab abc", 0},
		{"failover", "a b a b a b a b", 0},
		{"caches that disagree", "abc bcd abc bcd abc bcd abc bcd", 0},
		{"eight new servers", "abcdefgh ijklmnop", 0},
		{"empty answers", "ab - bc - ca - ab - bc - ca - ab", 0},
		{"Route 53, at the first change", "abcdefgh cdefghij", suspectedRotationTTLs * ttl},
		{"two of three", "ab bc ca ab bc ca ab", certainRotationTTLs * ttl},
		{"one of three", "a b c a b c a", certainRotationTTLs * ttl},
	} {
		synctest.Test(t, func(t *testing.T) {
			var d rotationDetector
			var got time.Duration
			answers := strings.Split(strings.ReplaceAll(c.answers, "-", ""), " ")
			for i, letters := range answers[1:] {
				time.Sleep(ttl)
				got = max(got, d.observe(answerOf(answers[i]), answerOf(letters), ttl))
				for d.run != nil && d.run.probesLeft > 0 { // a cache repeats its answer
					d.observe(answerOf(letters), answerOf(letters), ttl)
				}
			}
			if got != c.want {
				t.Errorf("%s: servers are kept for %v, want %v", c.name, got, c.want)
			}
		})
	}
}

// drawSubsets has each query answered with some of ten addresses.
func (w *timingTest) drawSubsets(size int) {
	rng := rand.New(rand.NewPCG(1, 2))
	w.query.Resolver.NoIPv6 = true
	w.resolver.exchange = func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
		var addrs []string
		for _, i := range rng.Perm(10)[:size] {
			addrs = append(addrs, fmt.Sprint("10.0.0.", i))
		}
		w.set("app. A: " + strings.Join(addrs, "; "))
		return w.exchange(ctx, server, q)
	}
}

func TestRotationIsNoticedAgainstStoredServers(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.query.Stored = []config.Record{{Addrs: answerOf("\x00\x01\x02\x03\x04\x05\x06\x07").addrs}}
		w.drawSubsets(8)
		w.watch("")
		if u := w.updates[0]; u.KeepOmitted == 0 {
			t.Errorf("the first update is %+v", u)
		}
	})
}

func TestRechecksDoNotKeepDrawingSubsets(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.drawSubsets(8)
		w.watch("")
		dead := w.updates[0].Records[0].Addrs[:1]
		for range 100 {
			w.resolver.Recheck(w.query, dead)
			w.sleep(time.Second)
		}
		if len(w.updates) > 2 {
			t.Errorf("%d updates", len(w.updates))
		}
		w.resolver.exchange = w.exchange
		w.set("app. A: 10.0.1.1")
		w.resolver.Recheck(w.query, dead)
		w.expect(time.Second, "10.0.1.1")
	})
}

func TestRandomSubsetsAreNoticedAtTheFirstChange(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.ttl = 5
		w.drawSubsets(4)
		w.watch("")
		w.sleep(5 * time.Minute)
		for i, u := range w.updates[1:] {
			if u.KeepOmitted == 0 || (i > 10 && u.KeepOmitted != certainRotationTTLs*5*time.Second) {
				t.Fatalf("update %d keeps the omitted servers for %v", i+1, u.KeepOmitted)
			}
		}
		if n := w.takeQueries("app. A"); n > 70 || len(w.updates) < 50 {
			t.Errorf("%d queries, %d updates", n, len(w.updates))
		}
	})
}
