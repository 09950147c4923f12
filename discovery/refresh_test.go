package discovery

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

func TestRefreshIgnoresTheTTLOnceASecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var queries atomic.Int32
		r := New()
		r.exchange = func(_ context.Context, _ string, q *dns.Msg) (*dns.Msg, error) {
			queries.Add(1)
			m := new(dns.Msg).SetReply(q)
			header := dns.RR_Header{Name: q.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 300}
			m.Answer = []dns.RR{&dns.A{Hdr: header, A: net.IPv4(10, 0, 0, 1)}}
			return m, nil
		}
		resolver := &config.Resolver{Servers: []string{"127.0.0.1:1"}, NoIPv6: true}
		q := config.Query{Question: config.Question{Host: "app"}, Resolver: resolver, Timeout: time.Second}
		defer r.Watch(q, func(WatchUpdate) {})()
		for range 9 {
			time.Sleep(100 * time.Millisecond)
			r.Refresh(q)
		}
		time.Sleep(time.Minute)
		if n := queries.Load(); n != 2 {
			t.Errorf("%d queries, want 2", n)
		}
	})
}

func TestFreshnessFollowsLookups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := newFakeDNS()
		server.set("app. A: 10.0.0.1")
		r := New()
		server.serve(r)
		resolver := &config.Resolver{Servers: []string{"127.0.0.1:1"}, NoIPv6: true}
		q := config.Query{Question: config.Question{Host: "app"}, Resolver: resolver, Timeout: time.Minute}
		defer r.Watch(q, func(WatchUpdate) {})()
		check := func(answer string, wait, wantAge time.Duration, wantStalled bool) {
			t.Helper()
			server.set("app. A: " + answer)
			r.Refresh(q)
			time.Sleep(wait)
			synctest.Wait()
			if got := r.Freshness(q); time.Since(got.QueriedAt) != wantAge || got.IsStalled != wantStalled {
				t.Errorf("%s: age %v, stalled %v", answer, time.Since(got.QueriedAt), got.IsStalled)
			}
		}
		time.Sleep(5 * time.Second)
		check("10.0.0.2", 0, 0, false)
		check("10.0.0.3", confirmationDelay, 0, false)
		check("10.0.0.3", time.Second/2, time.Second/2, false) // a second change does not shorten the pause again
		time.Sleep(time.Second / 2)
		synctest.Wait()
		check("silence", 3*time.Second, 3*time.Second, false)
		check("silence", time.Second, 4*time.Second, true)
	})
}

func TestAnswerToRetryDoesNotDelayTheNextStall(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.ttl = 1
		w.set("app. A: 10.0.0.1")
		w.watch("")
		w.set("app. A: silence", "app. AAAA: silence")
		time.Sleep(5 * time.Second) // simulated
		w.set("app. A: 10.0.0.2", "app. AAAA: ")
		time.Sleep(2500 * time.Millisecond) // simulated; until the third attempt has been answered
		if w.resolver.Freshness(w.query).IsStalled {
			t.Fatal("the lookup is still stalled")
		}
		w.set("app. A: silence", "app. AAAA: silence")
		time.Sleep(time.Second + stallTimeout) // simulated
		if !w.resolver.Freshness(w.query).IsStalled {
			t.Error("the outdated result would still vote")
		}
	})
}
