package discovery

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

const appSRV = "_http._tcp.app. SRV"

// timingTest follows the name "app" in fake time.
type timingTest struct {
	*fakeDNS
	t        *testing.T
	resolver *Resolver
	query    config.Query

	updatesMu sync.Mutex
	updates   []WatchUpdate
}

func runTimingTest(t *testing.T, test func(w *timingTest)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &timingTest{fakeDNS: newFakeDNS(), t: t, resolver: New()}
		defer w.resolver.Close()
		w.hasSOA = true
		w.ttl = 600
		w.serve(w.resolver)
		w.query = config.Query{Question: config.Question{Host: "app"}, Resolver: &config.Resolver{Servers: []string{"ns"}}, Timeout: 30 * time.Second}
		test(w)
	})
}

func (w *timingTest) watch(service string) {
	w.query.Service = service
	w.t.Cleanup(w.resolver.Watch(w.query, func(u WatchUpdate) {
		w.updatesMu.Lock()
		defer w.updatesMu.Unlock()
		w.updates = append(w.updates, u)
	}))
	synctest.Wait()
}

func (w *timingTest) sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// expect checks the addresses of the watch after some time.
func (w *timingTest) expect(after time.Duration, want string) {
	w.t.Helper()
	w.sleep(after)
	w.updatesMu.Lock()
	defer w.updatesMu.Unlock()
	var addrs []netip.Addr
	for _, u := range w.updates[max(len(w.updates)-1, 0):] {
		for _, r := range u.Records {
			addrs = append(addrs, r.Addrs...)
		}
	}
	if got := strings.Trim(fmt.Sprint(addrs), "[]"); got != want {
		w.t.Errorf("the watch has %q, want %q", got, want)
	}
}

func (w *timingTest) expectNeverEmpty() {
	w.t.Helper()
	w.updatesMu.Lock()
	defer w.updatesMu.Unlock()
	if slices.ContainsFunc(w.updates, func(u WatchUpdate) bool { return len(u.Records) == 0 }) {
		w.t.Errorf("an update has no servers: %+v", w.updates)
	}
}

// expectLookup checks the result of a lookup, and how long it takes.
func (w *timingTest) expectLookup(takes time.Duration, want string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), w.query.Timeout)
	defer cancel()
	began := time.Now()
	addrs, err := w.resolver.Lookup(ctx, "app", w.query.Resolver)
	got := strings.Trim(fmt.Sprint(addrs), "[]")
	if err != nil {
		got = err.Error()
	}
	if got != want || time.Since(began) != takes {
		w.t.Errorf("the lookup got %q after %v, want %q after %v", got, time.Since(began), want, takes)
	}
}

// takeQueries returns how often a question was asked since the last call.
func (w *timingTest) takeQueries(question string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.queries[question]
	delete(w.queries, question)
	return n
}

func TestValidCapsNegativeAnswers(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.query.Resolver.Valid = time.Second
		w.watch("")
		w.sleep(time.Minute)
		w.expectLookup(0, "3: Host not found")
		w.set("app. A: 10.0.0.1")
		w.expect(time.Second, "10.0.0.1")
		w.expectLookup(0, "10.0.0.1")
	})
}

func TestNegativeAnswerLastsNoLongerThanItsSRVRecord(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.ttl = 2
		w.set(appSRV + ": 1 1 80 a.")
		w.watch("http")
		for range 3 {
			w.set("a. A: NXDOMAIN")
			w.expect(41*time.Second, "")
			w.set("a. A: 10.0.0.1")
			w.expect(2*time.Second, "10.0.0.1")
		}
	})
}

func TestShortGapIsNotCachedForLong(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.watch("")
		w.set("app. A: 10.0.0.1")
		w.expect(time.Second, "10.0.0.1")
	})
}

func TestSlowAnswerIsAccepted(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{3 * time.Second, 25 * time.Second} {
		runTimingTest(t, func(w *timingTest) {
			w.set(fmt.Sprintf("app. A: after %v 10.0.0.1", delay))
			w.watch("")
			w.expectLookup(delay, "10.0.0.1")
			w.expect(0, "10.0.0.1")
			if n := w.resolver.overdueAttempts.used.Load(); n != 0 {
				t.Errorf("%d attempts still count as open", n)
			}
		})
	}
}

func TestErrorOfOneServerDoesNotEndTheAttemptAtAnother(t *testing.T) {
	t.Parallel()
	for _, response := range []string{"SERVFAIL", "referral"} {
		runTimingTest(t, func(w *timingTest) {
			broken := newFakeDNS()
			broken.set("app. A: " + response)
			w.set("app. A: after 3s 10.0.0.1")
			w.query.Resolver = &config.Resolver{Servers: []string{"broken", "slow"}, NoIPv6: true}
			w.resolver.exchange = func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
				return map[string]*fakeDNS{"broken": broken, "slow": w.fakeDNS}[server].exchange(ctx, server, q)
			}
			w.expectLookup(3*time.Second, "10.0.0.1")
		})
	}
}

func TestSilentNameServerHoldsFewSockets(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		var mu sync.Mutex
		open, most := 0, 0
		count := func(n int) {
			mu.Lock()
			defer mu.Unlock()
			open += n
			most = max(most, open)
		}
		w.resolver.exchange = func(ctx context.Context, _ string, _ *dns.Msg) (*dns.Msg, error) {
			count(1)
			defer count(-1)
			<-ctx.Done()
			return nil, errNoResponse
		}
		const names = 300
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Hour)
		defer cancel()
		for i := range names {
			go func() { _, _ = w.resolver.Lookup(ctx, fmt.Sprint("n", i), w.query.Resolver) }() // it will be canceled
		}
		w.sleep(29 * time.Second)
		if want := maxSpareSockets + 2*names; open != want {
			t.Errorf("%d sockets are open (at most %d), want %d", open, most, want)
		}
	})
}

func TestSlowFamilyHoldsUpNoLookup(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.set("app. A: 10.0.0.1", "app. AAAA: after 3s ::1")
		w.expectLookup(resolutionDelay, "10.0.0.1")
		w.sleep(3 * time.Second)
		w.expectLookup(0, "10.0.0.1 ::1")

		w.set("app. A: silence", "app. AAAA: ::1")
		w.sleep(time.Hour)
		w.expectLookup(ipv4ResolutionDelay, "::1")
	})
}

func TestLookupWaitsForAFamilyThatHasARoute(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.resolver.hasRoute = func(_ context.Context, to netip.Addr) bool { return to.Is4() }
		w.set("app. A: after 3s 10.0.0.1", "app. AAAA: 2001:db8::1")
		w.expectLookup(3*time.Second, "10.0.0.1 2001:db8::1")
	})
}

func TestSlowTargetHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.ttl = 1
		w.set(appSRV+": 1 1 80 a.", "a. A: 10.0.0.1", "b. A: silence", "c. A: 10.0.0.3", "c. AAAA: silence")
		w.watch("http")
		w.set(appSRV + ": 1 1 80 b.; 1 1 80 c.")
		w.expect(time.Second+resolutionDelay, "10.0.0.3")
		for i := range 40 {
			addr := fmt.Sprint("10.0.1.", i)
			w.set("c. A: " + addr)
			w.expect(time.Second+resolutionDelay, addr)
			if f := w.resolver.Freshness(w.query); f.IsStalled || time.Since(f.QueriedAt) > 2*time.Second {
				t.Fatalf("the other nodes would not trust this one: %+v", f)
			}
		}
		w.expectNeverEmpty()
	})
}

func TestNewTargetsEmptyNoPool(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"after 3s 10.0.0.2", "NXDOMAIN", "", "silence", "SERVFAIL"} {
		runTimingTest(t, func(w *timingTest) {
			w.ttl = 1
			w.set(appSRV+": 1 1 80 a.", "a. A: 10.0.0.1", "b. A: "+first)
			w.watch("http")
			w.set(appSRV+": 1 1 80 b.", "a. A: NXDOMAIN")
			w.expect(2*time.Second, "10.0.0.1")
			w.set("b. A: 10.0.0.2")
			w.expect(3*time.Second, "10.0.0.2")
			w.expectNeverEmpty()

			w.set(appSRV + ": 1 1 80 missing.")
			w.expect(newTargetWait+3*time.Second, "")
		})
	}
}

func TestChangeOfFamilyEmptiesNoPool(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.ttl = 1
		w.set("app. A: 10.0.0.1")
		w.watch("")
		w.set("app. A: ", "app. AAAA: after 1s ::1")
		w.expect(3*time.Second, "::1")
		w.expectNeverEmpty()
	})
}

func TestOlderAnswerReplacesNoNewerOne(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.set("app. A: 10.0.0.1")
		w.watch("")
		w.expectLookup(0, "10.0.0.1")
		w.set("app. A: after 1500ms 10.0.0.1")
		w.resolver.RecheckAll()
		synctest.Wait()
		w.set("app. A: 10.0.0.2")
		for range 20 {
			w.expect(minRecheckPause+resolutionDelay, "10.0.0.2")
			w.expectLookup(0, "10.0.0.2")
		}
	})
}

func TestTruncatedAnswerKeepsStoredServers(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.query.Stored = []config.Record{{Target: "a.", Port: 80, Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}}
		w.extra = "b. 60 IN A 10.0.0.2" // cut among the addresses of b
		w.set(appSRV+": TC 0 0 80 b.", "a. A: 10.0.0.1", "b. A: 10.0.0.2; 10.0.0.3")
		w.watch("http")
		w.expect(0, "10.0.0.1 10.0.0.2 10.0.0.3")
	})
}

func TestRecheckFindsALateReplacement(t *testing.T) {
	t.Parallel()
	old := netip.MustParseAddr("10.0.0.1")
	for _, gap := range []string{"10.0.0.1", "NXDOMAIN", "SERVFAIL"} {
		for lag, found := range map[time.Duration]time.Duration{0: 0, 200 * time.Millisecond: minRecheckPause, 40 * time.Second: maxRecheckPause} {
			runTimingTest(t, func(w *timingTest) {
				w.set("app. A: 10.0.0.1")
				w.watch("")
				w.expectLookup(0, "10.0.0.1")
				w.sleep(time.Minute)
				w.set("app. A: " + gap)
				if lag == 0 {
					w.set("app. A: 10.0.0.2")
				}
				w.resolver.Recheck(w.query, []netip.Addr{old})
				w.resolver.RecheckHost("app", w.query.Resolver, old)
				w.sleep(lag)
				w.set("app. A: 10.0.0.2")
				w.expect(found, "10.0.0.2")
				w.expectLookup(0, "10.0.0.2")

				w.sleep(recheckPeriod + maxRecheckPause - lag)
				w.takeQueries("app. A")
				w.sleep(time.Minute)
				if n := w.takeQueries("app. A"); n > 0 {
					t.Errorf("%d queries after the rechecks should have ended", n)
				}
			})
		}
	}
}

func TestFailedRecheckKeepsCachedAddresses(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.set("app. A: 10.0.0.1")
		w.expectLookup(0, "10.0.0.1")
		w.set("app. A: silence")
		w.resolver.RecheckAll()
		for range 10 {
			w.sleep(10 * time.Second)
			w.expectLookup(0, "10.0.0.1")
		}
	})
}

func TestRecheckAsksOnlyForTheUnreachableTarget(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.set(appSRV+": 1 1 80 a.; 1 1 80 b.", "a. A: 10.0.0.1", "b. A: 10.0.0.2")
		w.watch("http")
		w.set("a. A: 10.0.0.3")
		w.resolver.Recheck(w.query, []netip.Addr{netip.MustParseAddr("10.0.0.1")})
		w.expect(0, "10.0.0.3 10.0.0.2")
		w.sleep(time.Minute)
		if a, b := w.takeQueries("a. A"), w.takeQueries("b. A"); a != 2 || b != 1 {
			t.Errorf("%d queries for a and %d for b, want 2 and 1", a, b)
		}
	})
}

func TestQueriesForOneNameAreLimited(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.ttl = 0
		w.watch("")
		const seconds = 100
		for i := range seconds * 50 {
			addr := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
			w.set(fmt.Sprintf("app. A: 10.1.0.1; %v", addr))
			w.resolver.Recheck(w.query, []netip.Addr{addr})
			w.resolver.Refresh(w.query)
			w.resolver.RecheckHost("other", w.query.Resolver, addr)
			w.sleep(time.Second / 50)
		}
		for question, limit := range map[string]int{"app. A": 2*seconds + queryRate.burst, "other. A": seconds + nameRecheckRate.burst} {
			if n := w.takeQueries(question); n > limit || n < seconds {
				t.Errorf("%d queries for %s, want %d to %d", n, question, seconds, limit)
			}
		}
	})
}

func TestNamesFromClientsAreRecheckedAtALimitedRate(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.query.Resolver.NoIPv6 = true
		w.set("app. A: 10.0.0.1")
		w.watch("")
		addr := netip.MustParseAddr("10.0.0.1")
		for i := range 20_000 {
			w.resolver.RecheckHost(fmt.Sprint("n", i), w.query.Resolver, addr)
		}
		w.set("app. A: 10.0.0.2")
		w.resolver.Recheck(w.query, []netip.Addr{addr})
		w.expect(0, "10.0.0.2")
		w.sleep(10 * time.Second)
		count := func() (asked, scheduled int) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.resolver.lookupCache.mu.Lock()
			defer w.resolver.lookupCache.mu.Unlock()
			return len(w.queries) - 1, len(w.resolver.lookupCache.rechecks)
		}
		if asked, scheduled := count(); asked != 1100 || scheduled > 5200 {
			t.Errorf("%d names were asked for, and %d are scheduled", asked, scheduled)
		}
		w.sleep(2 * recheckPeriod)
		if _, scheduled := count(); scheduled > 0 {
			t.Errorf("%d names are still scheduled", scheduled)
		}
	})
}

func TestReloadsKeepNoUnusedName(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.set("app. A: 10.0.0.1")
		w.expectLookup(0, "10.0.0.1")
		for range 10 {
			w.takeQueries("app. A")
			w.resolver.RecheckAll()
			w.sleep(30 * time.Second)
		}
		if n := w.takeQueries("app. A"); n > 0 {
			t.Errorf("%d queries for a name that no request uses", n)
		}
	})
}

func TestShortTimeoutReachesTheSecondNameServer(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.dead = "ns1"
		w.query.Resolver = &config.Resolver{Servers: []string{"ns1", "ns2"}, NoIPv6: true}
		w.query.Timeout = time.Second
		w.set("app. A: 10.0.0.1")
		w.expectLookup(time.Second/2, "10.0.0.1")
	})
}

func TestValidCapsThePauseAfterFailures(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.query.Resolver.Valid = 2 * time.Second
		w.watch("")
		for i := range 5 {
			w.set("app. A: SERVFAIL")
			w.sleep(2 * time.Minute)
			w.set(fmt.Sprint("app. A: 10.0.0.", i))
			w.expect(2*time.Second, fmt.Sprint("10.0.0.", i))
		}
	})
}

func TestFamilyThatNeverAnswersKeepsNoServers(t *testing.T) {
	t.Parallel()
	runTimingTest(t, func(w *timingTest) {
		w.ttl = 1
		w.set("app. A: 10.0.0.1", "app. AAAA: silence")
		w.watch("")
		w.expect(resolutionDelay, "10.0.0.1")
		w.set("app. A: ")
		w.expect(w.query.Timeout, "")
	})
}
