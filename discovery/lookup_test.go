package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

// fakeServer is a scripted name server in fake time that records its queries.
type fakeServer struct {
	mu      sync.Mutex // the attempts of a query overlap
	queried []string
	respond func(ctx context.Context, server string, n int) (string, error) // returns records, one per line
}

func (f *fakeServer) exchange(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
	f.mu.Lock()
	f.queried = append(f.queried, server)
	n := len(f.queried)
	f.mu.Unlock()
	text, err := f.respond(ctx, server, n)
	if err != nil {
		return nil, err
	}
	m := (&dns.Msg{}).SetReply(q)
	if text == "NXDOMAIN" {
		m.Rcode = dns.RcodeNameError
		return m, nil
	}
	for line := range strings.SplitSeq(text, "\n") {
		rr, err := dns.NewRR(line)
		if err != nil {
			return nil, err
		}
		if rr.Header().Rrtype == dns.TypeSOA {
			m.Ns = append(m.Ns, rr)
		} else {
			m.Answer = append(m.Answer, rr)
		}
	}
	return m, nil
}

// Answers are cached for the expected time.
func TestCacheTTL(t *testing.T) {
	t.Parallel()
	const nxdomain, soa = "NXDOMAIN", "example. %d IN SOA ns.example. mail.example. 1 2 3 4 %d"
	for _, c := range []struct {
		name, response string
		valid, want    time.Duration
	}{
		{"time to live", "a.example. 60 IN A 10.0.0.1", 0, 60 * time.Second},
		{"shortest of several", "a.example. 60 IN A 10.0.0.1\na.example. 30 IN A 10.0.0.2", 0, 30 * time.Second},
		{"alias is shorter", "a.example. 5 IN CNAME b.example.\nb.example. 60 IN A 10.0.0.2", 0, 5 * time.Second},
		{"valid is shorter", "a.example. 60 IN A 10.0.0.1", 10 * time.Second, 10 * time.Second},
		{"valid is longer", "a.example. 0 IN A 10.0.0.1", 10 * time.Second, 10 * time.Second},
		{"zero", "a.example. 0 IN A 10.0.0.1", 0, 0},
		{"negative number", "a.example. 4294967295 IN A 10.0.0.1", 0, 0},
		{"a month", "a.example. 2592000 IN A 10.0.0.1", 0, 7 * 24 * time.Hour},
		{"no such name", nxdomain, 0, time.Second},
		{"no such name, valid", nxdomain, time.Hour, time.Second},
		{"no address for long", fmt.Sprintf(soa, 3600, 3600), 0, 10 * time.Second},
		{"no address for a while", fmt.Sprintf(soa, 3600, 3), 0, 3 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fakeServer{respond: func(context.Context, string, int) (string, error) { return c.response, nil }}
				r := New()
				r.exchange = f.exchange
				conf := &config.Resolver{Servers: []string{"ns"}, Valid: c.valid, NoIPv6: true}
				countQueries := func() int {
					_, _ = r.Lookup(t.Context(), "a.example", conf) // only the number of queries matters
					return len(f.queried)
				}
				countQueries()
				if c.want > 0 {
					time.Sleep(c.want - 1)
					if n := countQueries(); n != 1 {
						t.Errorf("got %d queries just before %v, want 1", n, c.want)
					}
					time.Sleep(1 * time.Nanosecond)
				}
				if _, known := r.CachedAddrs("a.example", conf); known {
					t.Errorf("known after %v", c.want)
				}
				if n := countQueries(); n != 2 {
					t.Errorf("got %d queries after %v, want 2", n, c.want)
				}
			})
		})
	}
}

// Unresponsive servers are retried in turn as long as a caller waits.
func TestRetryRounds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var at []time.Duration
		start := time.Now()
		f := &fakeServer{}
		f.respond = func(ctx context.Context, server string, n int) (string, error) {
			f.mu.Lock()
			at = append(at, time.Since(start))
			f.mu.Unlock()
			if n == 5 {
				return "a.example. 60 IN A 10.0.0.1", nil
			}
			<-ctx.Done()
			return "", errors.New("no answer")
		}
		r := New()
		r.exchange = f.exchange
		conf := &config.Resolver{Servers: []string{"ns1", "ns2"}, NoIPv6: true}
		if addrs, err := r.Lookup(t.Context(), "a.example", conf); err != nil || len(addrs) != 1 {
			t.Fatalf("%v, %v", addrs, err)
		}
		got := fmt.Sprint(f.queried, at)
		if want := "[ns1 ns2 ns1 ns2 ns1] [0s 2s 4s 8s 12s]"; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}

// Servers that refuse connections are not retried in a busy loop, and a caller that times out gets their error.
func TestUnreachable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServer{respond: func(context.Context, string, int) (string, error) {
			return "", fmt.Errorf("read udp: %w", syscall.ECONNREFUSED)
		}}
		r := New()
		r.exchange = f.exchange
		conf := &config.Resolver{Servers: []string{"ns1", "ns2"}, NoIPv6: true}
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		_, err := r.Lookup(ctx, "a.example", conf)
		var e *Error
		if !errors.As(err, &e) || e.Code != TimedOut || e.Cause.Error() != "name server ns2: connection refused" {
			t.Errorf("got %v, cause %v", err, errors.Unwrap(err))
		}
		if len(f.queried) != 8 {
			t.Errorf("got %d queries, want 8", len(f.queried))
		}
		synctest.Wait()
		if len(r.lookupCache.entries) != 0 {
			t.Errorf("a canceled lookup is cached: %v", r.lookupCache.entries)
		}
	})
}

// A lookup is canceled when its last waiter leaves.
func TestLastWaiterCancelsLookup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ended := 0
		f := &fakeServer{respond: func(ctx context.Context, _ string, _ int) (string, error) {
			<-ctx.Done()
			ended++
			return "", ctx.Err()
		}}
		r := New()
		r.exchange = f.exchange
		conf := &config.Resolver{Servers: []string{"ns"}, NoIPv6: true}
		ctx, cancel := context.WithCancel(t.Context())
		for range 2 {
			go func() { _, _ = r.Lookup(ctx, "a.example", conf) }() // it will be canceled
		}
		synctest.Wait()
		if ended != 0 || len(f.queried) != 1 {
			t.Fatalf("got %d lookups, %d ended; want 1, 0", len(f.queried), ended)
		}
		cancel()
		synctest.Wait()
		if ended != 1 {
			t.Error("the lookup was not canceled")
		}
	})
}

// A failure is cached for a second, so that an unresolvable name is not queried on every request.
func TestFailureIsCached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := New()
		queries := 0
		r.exchange = func(_ context.Context, _ string, q *dns.Msg) (*dns.Msg, error) {
			queries++
			return (&dns.Msg{}).SetRcode(q, dns.RcodeServerFailure), nil
		}
		conf := &config.Resolver{Servers: []string{"ns"}, NoIPv6: true}
		for i, want := range []int{1, 1, 2} {
			_, err := r.Lookup(t.Context(), "a.example", conf)
			if err == nil || err.Error() != "2: Server failure" || queries != want {
				t.Errorf("%d: %v after %d queries", i, err, queries)
			}
			time.Sleep(600 * time.Millisecond)
		}
	})
}

// The cache is bounded, whatever names clients send.
func TestCacheIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &fakeServer{respond: func(context.Context, string, int) (string, error) { return "NXDOMAIN", nil }}
		r := New()
		r.exchange = f.exchange
		conf := &config.Resolver{Servers: []string{"ns"}, NoIPv6: true}
		for i := range maxCacheEntries + 100 {
			_, _ = r.Lookup(t.Context(), fmt.Sprintf("n%d.example", i), conf) // none of them exists
		}
		if n := len(r.lookupCache.entries); n > maxCacheEntries {
			t.Errorf("%d names are cached, want at most maxCacheEntries", n)
		}
	})
}

// For any response, the parsed answer is bounded, sorted and of the requested type.
func FuzzResponse(f *testing.F) {
	for qtype, data := range map[uint16]string{
		dns.TypeA:     "A 10.0.0.1",
		dns.TypeCNAME: "CNAME b.example.",
		dns.TypeTXT:   "TXT x",
		dns.TypeSRV:   "SRV 1 2 3 b.example.",
	} {
		m := (&dns.Msg{}).SetReply(newQuery("a.example.", dns.TypeA, 7))
		if qtype == dns.TypeSRV {
			m.SetReply(newQuery("a.example.", dns.TypeSRV, 7))
		}
		m.Answer = []dns.RR{record("a.example. 60 IN " + data), record("a.example. 60 IN " + data)}
		m.Ns = []dns.RR{&dns.SOA{Hdr: dns.RR_Header{Name: "example.", Rrtype: dns.TypeSOA, Class: dns.ClassINET}, Ns: "n.", Mbox: "m."}}
		m.Extra = []dns.RR{record("b.example. 60 IN A 10.0.0.2")}
		packet, err := m.Pack()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(packet)
		f.Add(packet[:len(packet)-3])
	}
	f.Fuzz(func(t *testing.T, packet []byte) {
		for _, qtype := range []uint16{dns.TypeA, dns.TypeSRV} {
			if m, ok := parseResponse(newQuery("a.example.", qtype, 7), packet); ok {
				a := parseAnswer(m, "a.example.", qtype)
				checkAnswer(t, a, qtype)
				if _, err := checkResponse(m, question{"a.example.", qtype}); err == nil && a.isTruncated && len(m.Answer) == 0 {
					t.Error("a truncated response counts as a negative answer")
				}
			}
		}
	})
}

func checkAnswer(t *testing.T, a dnsAnswer, qtype uint16) {
	if len(a.addrs) > maxAddrsPerName || len(a.srvTargets) > maxSRVTargets || a.ttl < 0 || a.ttl > maxTTL {
		t.Errorf("%d addresses, %d targets for %v", len(a.addrs), len(a.srvTargets), a.ttl)
	}
	if a.unresolvedCNAME != "" && (!a.isEmpty() || strings.EqualFold(a.unresolvedCNAME, "a.example.")) {
		t.Errorf("records and alias %q", a.unresolvedCNAME)
	}
	if (qtype == dns.TypeA && len(a.srvTargets) > 0) || (qtype == dns.TypeSRV && len(a.addrs) > 0) {
		t.Error("records of another type")
	}
	if !slices.IsSortedFunc(a.addrs, netip.Addr.Compare) ||
		!slices.IsSortedFunc(a.srvTargets, func(a, b config.Record) int { return int(a.Priority) - int(b.Priority) }) {
		t.Error("not sorted")
	}
	for _, addr := range a.addrs {
		if !addr.Is4() {
			t.Errorf("%v is not an IPv4 address", addr)
		}
	}
	for _, r := range a.srvTargets {
		if name, ok := canonicalName(r.Target); !ok || name != r.Target {
			t.Errorf("target %q", r.Target)
		}
	}
}

func FuzzHostName(f *testing.F) {
	for _, s := range []string{"a.example", "A.", "..", "a\\.b", "_http._tcp.x", "", strings.Repeat("a.", 127)} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, host string) {
		name, ok := canonicalName(host)
		if !ok {
			return
		}
		if _, valid := dns.IsDomainName(name); !valid || !dns.IsFqdn(name) || name != strings.ToLower(name) {
			t.Errorf("%q became %q", host, name)
		}
		if _, err := newQuery(name, dns.TypeA, 1).Pack(); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	})
}
