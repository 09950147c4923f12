package discovery

import (
	"context"
	"errors"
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
	"github.com/weir-lb/weir/internal/tick"
)

// fakeDNS simulates all name servers in fake time. It maps "NAME TYPE" to addresses or SRV data, one per line, or to
// NXDOMAIN, SERVFAIL, referral or silence. An empty value is NODATA, and unknown names do not exist. The prefix "TC " sets that bit, and
// "after 3s " delays the response.
type fakeDNS struct {
	mu      sync.Mutex
	answers map[string]string
	extra   string // additional section of SRV responses, in zone file format
	ttl     int
	queries map[string]int // by "NAME TYPE"
	order   []string       // the servers queried, in order
	dead    string         // a server that never responds
	hasSOA  bool           // negative answers may be cached for an hour
}

func newFakeDNS() *fakeDNS {
	return &fakeDNS{answers: map[string]string{}, queries: map[string]int{}, ttl: 60}
}

// set applies changes of the form "NAME TYPE: ANSWER", with ; between records.
func (w *fakeDNS) set(changes ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range changes {
		query, answer, _ := strings.Cut(c, ": ")
		w.answers[query] = answer
	}
}

// serve makes w answer the queries of r. It refuses TCP.
func (w *fakeDNS) serve(r *Resolver) {
	r.exchange = w.exchange
	r.hasRoute = func(context.Context, netip.Addr) bool { return true }
	r.exchangeTCP = func(context.Context, string, *dns.Msg) (*dns.Msg, error) {
		return nil, errors.New("connection refused")
	}
}

func (w *fakeDNS) exchange(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
	name := q.Question[0].Name
	qtype := dns.TypeToString[q.Question[0].Qtype]
	w.mu.Lock()
	configured, known := w.answers[name+" "+qtype]
	w.queries[name+" "+qtype]++
	w.order = append(w.order, server)
	ttl := w.ttl
	extra := w.extra
	if server == w.dead {
		configured = "silence"
	}
	hasSOA := w.hasSOA
	w.mu.Unlock()
	m := (&dns.Msg{}).SetReply(q)
	if rest, ok := strings.CutPrefix(configured, "after "); ok {
		text, rest, _ := strings.Cut(rest, " ")
		delay, err := time.ParseDuration(text)
		if err != nil || !tick.Sleep(ctx, delay) {
			return nil, errors.New("no answer")
		}
		configured = rest
	}
	configured, m.Truncated = strings.CutPrefix(configured, "TC ")
	if hasSOA {
		m.Ns = []dns.RR{record(". 3600 IN SOA ns. mail. 1 2 3 4 3600")}
	}
	switch {
	case configured == "referral":
		m.Ns = []dns.RR{record(name + " 60 IN NS ns.other.")}
		return m, nil
	case configured == "silence":
		<-ctx.Done()
		return nil, errors.New("no answer")
	case configured == "SERVFAIL":
		return m.SetRcode(q, dns.RcodeServerFailure), nil
	case configured == "NXDOMAIN", !known:
		return m.SetRcode(q, dns.RcodeNameError), nil
	case configured == "":
		return m, nil
	}
	for data := range strings.SplitSeq(configured, "; ") {
		m.Answer = append(m.Answer, record(fmt.Sprintf("%s %d IN %s %s", name, ttl, qtype, data)))
	}
	if qtype == "SRV" && extra != "" {
		for line := range strings.SplitSeq(extra, "; ") {
			m.Extra = append(m.Extra, record(line))
		}
	}
	return m, nil
}

func record(line string) dns.RR {
	rr, err := dns.NewRR(line)
	if err != nil {
		panic(err)
	}
	return rr
}

// formatUpdate formats an Update: the addresses, with priority, weight and target for SRV records, and then the error.
func formatUpdate(n WatchUpdate) string {
	var out []string
	for _, r := range n.Records {
		if r.Target != "" {
			out = append(out, fmt.Sprintf("%d/%d %s:%d", r.Priority, r.Weight, r.Target, r.Port))
		}
		for _, a := range r.Addrs {
			out = append(out, a.String())
		}
	}
	if n.Err != nil {
		out = append(out, "! "+n.Err.Error())
	}
	return strings.Join(out, " ")
}

// step is a change to the DNS data and the update expected after a while. "=" means that no update is expected.
type step struct {
	changes []string
	want    string
}

// steps builds steps from alternating changes and expected updates.
func steps(pairs ...string) (list []step) {
	for i := 0; i < len(pairs); i += 2 {
		var configured []string
		if pairs[i] != "" {
			configured = strings.Split(pairs[i], " | ")
		}
		list = append(list, step{configured, pairs[i+1]})
	}
	return list
}

func TestWatch(t *testing.T) {
	t.Parallel()
	const srv = "_http._tcp.app. SRV: "
	for _, c := range []struct {
		name    string
		service string
		conf    config.Resolver
		steps   []step
	}{
		{"addresses come and go", "", config.Resolver{}, steps(
			"app. A: 10.0.0.2; 10.0.0.1 | app. AAAA: ::1", "10.0.0.1 10.0.0.2 ::1",
			"app. A: 10.0.0.1; 10.0.0.2", "=",
			"app. A: 10.0.0.3; 10.0.0.1", "10.0.0.1 10.0.0.3 ::1",
			"app. AAAA: ", "10.0.0.1 10.0.0.3")},
		{"the name goes", "", config.Resolver{}, steps(
			"app. A: 10.0.0.1 | app. AAAA: ", "10.0.0.1",
			"app. A: NXDOMAIN | app. AAAA: NXDOMAIN", "! 3: Host not found",
			"", "=",
			"app. A: 10.0.0.1", "10.0.0.1")},
		{"the addresses go", "", config.Resolver{}, steps(
			"app. A: 10.0.0.1 | app. AAAA: ::1", "10.0.0.1 ::1",
			"app. A: ", "::1",
			"app. AAAA: ", "! 3: Host not found")},
		{"nxdomain=keep", "", config.Resolver{KeepNotFound: true}, steps(
			"app. A: 10.0.0.1", "10.0.0.1",
			"app. A: NXDOMAIN", "10.0.0.1 ! 3: Host not found",
			"app. A: 10.0.0.2", "10.0.0.2",
			"app. A: ", "10.0.0.2 ! 3: Host not found")},
		{"a failure keeps the last answer and is reported once", "", config.Resolver{NoIPv6: true}, steps(
			"app. A: 10.0.0.1", "10.0.0.1",
			"app. A: SERVFAIL", "10.0.0.1 ! 2: Server failure",
			"", "=",
			"app. A: silence", "10.0.0.1 ! 110: Operation timed out",
			"", "=",
			"app. A: 10.0.0.1", "10.0.0.1")},
		{"a failure of one family keeps its addresses", "", config.Resolver{}, steps(
			"app. A: 10.0.0.1 | app. AAAA: ::1", "10.0.0.1 ::1",
			"app. A: 10.0.0.2 | app. AAAA: SERVFAIL", "10.0.0.2 ::1 ! 2: Server failure",
			"app. A: NXDOMAIN", "::1 ! 2: Server failure",
			"app. AAAA: NXDOMAIN", "! 3: Host not found")},
		{"NXDOMAIN in one family and a failure in the other are inconclusive", "", config.Resolver{}, steps(
			"app. A: 10.0.0.1 | app. AAAA: ", "10.0.0.1",
			"app. A: NXDOMAIN | app. AAAA: silence", "10.0.0.1 ! 110: Operation timed out")},
		{"nothing known at first", "", config.Resolver{}, steps(
			"app. A: silence | app. AAAA: silence", "! 110: Operation timed out",
			"app. A: 10.0.0.1 | app. AAAA: ", "10.0.0.1")},
		{"a referral is no answer", "", config.Resolver{}, steps(
			"app. A: 10.0.0.1", "10.0.0.1",
			"app. A: referral | app. AAAA: referral", "10.0.0.1 ! 2: Server failure, a referral instead of an answer")},
		{"a referral for a family without addresses is no problem", "", config.Resolver{}, steps(
			"app. A: 10.0.0.1 | app. AAAA: referral", "10.0.0.1",
			"app. A: ", "! 3: Host not found",
			"app. A: 10.0.0.1", "10.0.0.1",
			"app. A: referral | app. AAAA: NXDOMAIN", "10.0.0.1 ! 2: Server failure, a referral instead of an answer")},
		{"a family that always fails keeps no servers of the other", "", config.Resolver{}, steps(
			"app. A: 10.0.0.1 | app. AAAA: silence", "10.0.0.1 ! 110: Operation timed out",
			"app. A: NXDOMAIN", "! 3: Host not found")},
		{"NXDOMAIN concerns one type", "", config.Resolver{}, steps("app. A: after 1s 10.0.0.1 | app. AAAA: NXDOMAIN", "10.0.0.1")},
		{"a truncated answer removes no address", "", config.Resolver{NoIPv6: true}, steps(
			"app. A: 10.0.0.1; 10.0.0.2", "10.0.0.1 10.0.0.2",
			"app. A: TC 10.0.0.3", "10.0.0.1 10.0.0.2 10.0.0.3",
			"app. A: TC ", "10.0.0.1 10.0.0.2 10.0.0.3 ! 2: Server failure",
			"app. A: 10.0.0.3", "10.0.0.3")},
		{"a truncated answer removes no target", "http", config.Resolver{NoIPv6: true}, steps(
			srv+"TC 1 1 80 a. | a. A: 10.0.0.1 | b. A: 10.0.0.2", "1/1 a.:80 10.0.0.1",
			srv+"TC 1 1 80 b.", "1/1 a.:80 10.0.0.1 1/1 b.:80 10.0.0.2",
			"a. A: NXDOMAIN", "1/1 b.:80 10.0.0.2")},
		{"ipv4=off", "", config.Resolver{NoIPv4: true}, steps("app. A: 10.0.0.1 | app. AAAA: ::1", "::1")},
		{"priorities and weights", "http", config.Resolver{NoIPv6: true}, steps(
			srv+"20 5 80 b.; 10 7 81 a.; 10 7 80 c. | a. A: 10.0.0.1 | b. A: 10.0.0.2 | c. A: 10.0.0.3; 10.0.0.4",
			"10/7 a.:81 10.0.0.1 10/7 c.:80 10.0.0.3 10.0.0.4 20/5 b.:80 10.0.0.2",
			srv+"10 7 80 c.; 10 7 81 a.; 20 5 80 b.", "=",
			srv+"10 7 80 c.; 20 7 81 a.; 10 5 80 b.", "10/5 b.:80 10.0.0.2 10/7 c.:80 10.0.0.3 10.0.0.4 20/7 a.:81 10.0.0.1",
			srv+"10 7 80 c.; 20 7 80 c.; 10 9 80 c.", "10/9 c.:80 10.0.0.3 10.0.0.4",
			"_http._tcp.app. SRV: SERVFAIL | c. A: 10.0.0.5", "10/9 c.:80 10.0.0.5 ! 2: Server failure",
			"_http._tcp.app. SRV: NXDOMAIN", "! 3: Host not found")},
		{"a target that fails", "http", config.Resolver{NoIPv6: true}, steps(
			srv+"10 1 80 a.; 10 1 80 b.; 10 1 80 c. | a. A: 10.0.0.1 | b. A: SERVFAIL",
			"10/1 a.:80 10.0.0.1 ! SRV target b: 2: Server failure, and 1 more lookups failed",
			"b. A: 10.0.0.2 | c. A: 10.0.0.3", "10/1 a.:80 10.0.0.1 10/1 b.:80 10.0.0.2 10/1 c.:80 10.0.0.3",
			"b. A: SERVFAIL | c. A: ", "10/1 a.:80 10.0.0.1 10/1 b.:80 10.0.0.2 ! SRV target b: 2: Server failure, and 1 more lookups failed")},
		{"all targets go", "http", config.Resolver{NoIPv6: true}, steps(
			srv+"10 1 80 a. | a. A: 10.0.0.1", "10/1 a.:80 10.0.0.1",
			"a. A: NXDOMAIN", "! SRV target a: 3: Host not found",
			srv+"0 0 0 .", "! 3: Host not found")},
		{"a service with dots", "_http._tcp", config.Resolver{NoIPv6: true}, steps(
			srv+"10 1 80 a. | a. A: 10.0.0.1", "10/1 a.:80 10.0.0.1")},
		{"the name as written", ".", config.Resolver{NoIPv6: true}, steps(
			"app. SRV: 10 1 80 a. | a. A: 10.0.0.1", "10/1 a.:80 10.0.0.1")},
		{"not a name", "a b", config.Resolver{}, steps("", "! 3: Host not found")},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFakeDNS()
				r := New()
				w.serve(r)
				c.conf.Servers = []string{"ns"}
				summary := "="
				for i, s := range c.steps {
					w.set(s.changes...)
					if i == 0 {
						stop := r.Watch(config.Query{
							Question: config.Question{Host: "App", Service: c.service},
							Resolver: &c.conf,
							Timeout:  5 * time.Second,
						}, func(n WatchUpdate) {
							if summary != "=" && summary != "" {
								summary += "; "
							}
							summary = formatUpdate(n)
						})
						defer stop()
					}
					time.Sleep(2 * time.Minute)
					synctest.Wait()
					if summary != s.want {
						t.Errorf("step %d, %q: got %q, want %q", i+1, s.changes, summary, s.want)
					}
					summary = "="
				}
			})
		})
	}
}

// Names are refreshed by their TTL, within limits and with jitter.
func TestRefreshInterval(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		ttl      int
		valid    time.Duration
		answer   string
		min, max int // number of queries in the period
		within   time.Duration
	}{
		{0, 0, "10.0.0.1", 60, 61, time.Minute},
		{1, 0, "10.0.0.1", 60, 61, time.Minute},
		{60, 0, "10.0.0.1", 60, 67, time.Hour},
		{86400, 0, "10.0.0.1", 12, 14, time.Hour},
		{60, 10 * time.Second, "10.0.0.1", 360, 401, time.Hour},
		{0, 10 * time.Second, "10.0.0.1", 360, 401, time.Hour},
		{60, 0, "SERVFAIL", 120, 250, time.Hour},   // eventually every 15 to 30 seconds
		{60, 0, "NXDOMAIN", 3599, 3601, time.Hour}, // without an SOA record there is no negative TTL
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newFakeDNS()
			w.ttl = c.ttl
			w.set("app. A: " + c.answer)
			r := New()
			w.serve(r)
			conf := &config.Resolver{Servers: []string{"ns"}, NoIPv6: true, Valid: c.valid}
			stop := r.Watch(config.Query{Question: config.Question{Host: "app"}, Resolver: conf, Timeout: time.Second}, func(WatchUpdate) {})
			time.Sleep(c.within)
			synctest.Wait()
			if n := w.queries["app. A"]; n < c.min || n > c.max {
				t.Errorf("ttl %d, valid %v, %s: queried %d times within %v, want %d to %d", c.ttl, c.valid, c.answer, n, c.within, c.min, c.max)
			}
			stop()
			n := w.queries["app. A"]
			time.Sleep(c.within)
			synctest.Wait()
			if w.queries["app. A"] != n {
				t.Error("queried after the watch was stopped")
			}
		})
	}
}

// An address family without addresses is not queried more often than the other.
func TestEmptyFamily(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeDNS()
		w.set("app. A: 10.0.0.1", "app. AAAA: ")
		r := New()
		w.serve(r)
		stop := r.Watch(config.Query{
			Question: config.Question{Host: "app"},
			Resolver: &config.Resolver{Servers: []string{"ns"}},
			Timeout:  time.Second,
		}, func(WatchUpdate) {})
		defer stop()
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if a, six := w.queries["app. A"], w.queries["app. AAAA"]; a != six || a > 12 {
			t.Errorf("%d queries for A, %d for AAAA", a, six)
		}
	})
}

// Addresses in the additional section of an SRV response are not queried.
func TestAdditionalSectionAvoidsQueries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeDNS()
		w.set("_http._tcp.app. SRV: 1 1 80 a.; 1 1 80 B.", "b. A: 10.0.0.2")
		w.extra = "A. 60 IN A 10.0.0.9; a. 60 IN A 10.0.0.1; x. 60 IN A 10.6.6.6; b. 60 IN AAAA ::1"
		r := New()
		w.serve(r)
		var got string
		conf := &config.Resolver{Servers: []string{"ns"}, NoIPv6: true, Valid: time.Second}
		stop := r.Watch(config.Query{Question: config.Question{Host: "app", Service: "http"}, Resolver: conf, Timeout: time.Second},
			func(n WatchUpdate) { got = formatUpdate(n) })
		defer stop()
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if want := "1/1 a.:80 10.0.0.1 10.0.0.9 1/1 b.:80 10.0.0.2"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if w.queries["a. A"] != 0 || w.queries["b. A"] == 0 || w.queries["x. A"] != 0 || w.queries["b. AAAA"] != 0 {
			t.Errorf("queries = %v", w.queries)
		}
	})
}

// All 500 targets of a service are resolved.
func TestManyTargets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeDNS()
		w.set("_http._tcp.app. SRV: " + srvRecords(500))
		for i := range 500 {
			w.set(fmt.Sprintf("t%04d. A: 10.0.%d.%d", i, i>>8, i&255))
		}
		r := New()
		w.serve(r)
		var got []WatchUpdate
		conf := &config.Resolver{Servers: []string{"ns"}, NoIPv6: true}
		stop := r.Watch(config.Query{Question: config.Question{Host: "app", Service: "http"}, Resolver: conf, Timeout: time.Second},
			func(n WatchUpdate) { got = append(got, n) })
		defer stop()
		time.Sleep(70 * time.Second)
		synctest.Wait()
		if len(got) != 1 || len(got[0].Records) != 500 || got[0].Records[499].Port != 1499 || got[0].Err != nil {
			t.Fatalf("got %d updates, %d records", len(got), len(got[0].Records))
		}
	})
}

// Unresponsive targets hardly delay the others.
func TestUnresponsiveTargets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeDNS()
		w.set("_http._tcp.app. SRV: " + srvRecords(100))
		for i := range 100 {
			w.set(fmt.Sprintf("t%04d. A: silence", i))
		}
		w.set("t0050. A: 10.0.0.50", "t0099. A: 10.0.0.99")
		r := New()
		w.serve(r)
		var got WatchUpdate
		var at time.Duration
		began := time.Now()
		conf := &config.Resolver{Servers: []string{"ns"}, NoIPv6: true}
		stop := r.Watch(config.Query{Question: config.Question{Host: "app", Service: "http"}, Resolver: conf, Timeout: 5 * time.Second}, func(n WatchUpdate) {
			got = n
			if len(n.Records) == 2 && at == 0 {
				at = time.Since(began)
			}
		})
		defer stop()
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if at == 0 || at > time.Second || len(got.Records) != 2 {
			t.Errorf("two of 100 targets were known after %v: %s", at, formatUpdate(got))
		}
	})
}

// A family whose queries time out does not block the addresses of the other.
func TestUnresponsiveFamily(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeDNS()
		w.set("app. A: 10.0.0.1", "app. AAAA: silence")
		r := New()
		w.serve(r)
		updates := make(chan string, 10)
		stop := r.Watch(config.Query{
			Question: config.Question{Host: "app"},
			Resolver: &config.Resolver{Servers: []string{"ns"}},
			Timeout:  30 * time.Second,
		}, func(n WatchUpdate) { updates <- formatUpdate(n) })
		defer stop()
		began := time.Now()
		if got := <-updates; got != "10.0.0.1" || time.Since(began) != resolutionDelay {
			t.Errorf("got %q after %v", got, time.Since(began))
		}
		if got := <-updates; got != "10.0.0.1 ! 110: Operation timed out" {
			t.Errorf("after the timeout: %q", got)
		}
	})
}

// srvRecords returns SRV data for n targets.
func srvRecords(n int) string {
	var data []string
	for i := range n {
		data = append(data, fmt.Sprintf("1 1 %d t%04d.", 1000+i, i))
	}
	return strings.Join(data, "; ")
}

// Thousands of targets are capped to the same subset, in whatever order they arrive.
func TestBoundedTargets(t *testing.T) {
	t.Parallel()
	m := &dns.Msg{}
	for data := range strings.SplitSeq(srvRecords(3*maxSRVTargets), "; ") {
		m.Answer = append(m.Answer, record("app. 60 IN SRV "+data))
	}
	first := parseAnswer(m, "app.", dns.TypeSRV).srvTargets
	slices.Reverse(m.Answer)
	second := parseAnswer(m, "app.", dns.TypeSRV).srvTargets
	if len(first) != maxSRVTargets || !slices.EqualFunc(first, second, config.Record.Equal) {
		t.Errorf("%d targets, then %d", len(first), len(second))
	}
}

// Subscribers of one name share its queries. A late one gets the current result, and a stopped one gets no more
// updates.
func TestWatchersShareQueries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeDNS()
		w.set("app. A: 10.0.0.1")
		r := New()
		w.serve(r)
		conf := &config.Resolver{Servers: []string{"ns"}, NoIPv6: true}
		var summary [2]string
		follow := func(i int) func() {
			return r.Watch(config.Query{Question: config.Question{Host: "app"}, Resolver: conf, Timeout: time.Second}, func(n WatchUpdate) {
				summary[i] = formatUpdate(n)
			})
		}
		stop := follow(0)
		time.Sleep(time.Minute)
		synctest.Wait()
		stopOther := follow(1)
		if summary[1] != "10.0.0.1" {
			t.Errorf("a late subscriber got %q", summary[1])
		}
		stop()
		w.set("app. A: 10.0.0.2")
		time.Sleep(time.Minute)
		synctest.Wait()
		if summary != [2]string{"10.0.0.1", "10.0.0.2"} || w.queries["app. A"] > 4 {
			t.Errorf("updates %q, queries %v", summary, w.queries)
		}
		stopOther()
		synctest.Wait()
		if len(r.watches.byKey) != 0 {
			t.Error("the name is still watched")
		}
	})
}

// An unresponsive server is queried last until it has had time to recover.
func TestUnresponsiveServerIsQueriedLast(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeDNS()
		w.set("app. A: 10.0.0.1")
		w.dead = "ns1"
		r := New()
		w.serve(r)
		conf := &config.Resolver{Servers: []string{"ns1", "ns2"}, NoIPv6: true, Valid: time.Second}
		stop := r.Watch(config.Query{Question: config.Question{Host: "app"}, Resolver: conf, Timeout: 10 * time.Second}, func(WatchUpdate) {})
		defer stop()
		time.Sleep(20 * time.Second)
		synctest.Wait()
		if n := strings.Count(strings.Join(w.order, " "), "ns1"); n != 1 {
			t.Errorf("the unresponsive server got %d queries, want 1: %v", n, w.order)
		}
		w.mu.Lock()
		w.dead = ""
		w.order = nil
		w.mu.Unlock()
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := strings.Count(strings.Join(w.order, " "), "ns1"); n < 10 {
			t.Errorf("the recovered server got %d of %d queries, want at least 10", n, len(w.order))
		}
	})
}

// Queries are counted per status zone.
func TestCounters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFakeDNS()
		w.set("_http._tcp.app. SRV: 1 1 80 a.; 1 1 80 b.; 1 1 80 c.; 1 1 80 d.",
			"a. A: 10.0.0.1", "b. A: SERVFAIL", "c. A: silence", "d. A: NXDOMAIN")
		r := New()
		w.serve(r)
		conf := &config.Resolver{Servers: []string{"ns"}, NoIPv6: true, StatusZone: "z", Valid: time.Hour}
		stop := r.Watch(config.Query{
			Question: config.Question{Host: "app", Service: "http"},
			Resolver: conf,
			Timeout:  500 * time.Millisecond,
		}, func(WatchUpdate) {})
		time.Sleep(900 * time.Millisecond)
		stop()
		synctest.Wait()
		want := ZoneStatus{
			Requests:  RequestCounts{Name: 4, SRV: 1},
			Responses: ResponseCounts{NoError: 2, ServerFailure: 1, TimedOut: 1, NotFound: 1},
		}
		if got := r.Status()["z"]; got != want {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		w.set("app. A: silence")
		_, _ = r.Lookup(ctx, "app", conf) // this is counted too
		synctest.Wait()
		want.Requests.Name++
		want.Responses.TimedOut++
		if got := r.Status()["z"]; got != want {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
		r.ResetStatistics("z")
		if got := r.Status()["z"]; got != (ZoneStatus{}) {
			t.Errorf("after the reset: %+v", got)
		}
	})
}
