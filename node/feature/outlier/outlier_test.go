package outlier

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

func defaults() *config.OutlierDetection {
	return &config.OutlierDetection{
		ErrorMargin:       5,
		LatencyRatio:      3,
		MinRequests:       20,
		EjectionTime:      30 * time.Second,
		MaxEjectionTime:   5 * time.Minute,
		MaxEjectedPercent: 50,
	}
}

// simulateSecond returns the counts of 200 requests that are spread evenly over the servers. Server 0 has its own error rate.
func simulateSecond(rng *rand.Rand, servers int, firstRate, otherRate float64) attemptsByAddr {
	c := attemptsByAddr{}
	for i := range servers {
		o := outcome.Counts{Attempts: uint64(200 / servers)}
		rate := otherRate
		if i == 0 {
			rate = firstRate
		}
		for range o.Attempts {
			o.Latencies[rng.IntN(5)]++
			if rng.Float64() < rate {
				o.Errors++
			}
		}
		c[fmt.Sprint(i)] = o
	}
	return c
}

// At 200 requests a second, a server that begins to fail 20% of them is found within 8 seconds, and no other ever is.
func TestSimulatedDetection(t *testing.T) {
	t.Parallel()
	u := &config.Upstream{Outlier: *defaults()}
	for _, servers := range []int{2, 3, 5, 10} {
		slowest := 0
		for seed := range 25 {
			rng := rand.New(rand.NewPCG(uint64(seed), 0))
			w := newRecentAttempts(0)
			for range 40 {
				w.push(nil, simulateSecond(rng, servers, 0.01, 0.01))
				if len(w.outliers(u)) > 0 {
					t.Fatalf("%d equal servers, seed %d: %v", servers, seed, w.outliers(u))
				}
			}
			for second := 1; len(w.outliers(u)) == 0; second++ {
				w.push(nil, simulateSecond(rng, servers, 0.2, 0.01))
				slowest = max(slowest, second)
				if second > 8 {
					t.Fatalf("%d servers, seed %d: no outlier after 8 s", servers, seed)
				}
			}
			if list := w.outliers(u); len(list) != 1 || list[0].addr != "0" {
				t.Errorf("%d servers, seed %d: %v", servers, seed, list)
			}
		}
		t.Logf("%d servers: found within %d s", servers, slowest)
	}
}

func TestCompare(t *testing.T) {
	t.Parallel()
	outcomes := func(attempts, errors uint64, bucket int) outcome.Counts {
		o := outcome.Counts{Attempts: attempts, Errors: errors}
		o.Latencies[bucket] = attempts
		return o
	}
	for i, c := range []struct {
		own, others outcome.Counts
		want        string
	}{
		{outcomes(100, 20, 0), outcomes(200, 0, 0), "error rate 20.0% (20 of 100) on this server, compared with 0.0% (0 of 200) on the other servers"},
		{outcomes(19, 19, 0), outcomes(200, 0, 0), ""},     // too few requests
		{outcomes(100, 100, 0), outcomes(19, 0, 0), ""},    // nothing to compare with
		{outcomes(1e5, 6e4, 0), outcomes(1e5, 5e4, 0), ""}, // all fail
		{outcomes(1e5, 4000, 0), outcomes(1e5, 0, 0), ""},  // within the margin
		{outcomes(20, 2, 0), outcomes(200, 0, 0), ""},      // may be chance
		{outcomes(1000, 0, 2), outcomes(1000, 0, 0), ""},   // slower, but below 25 ms
		{outcomes(1000, 0, 5), outcomes(1000, 0, 3), ""},   // twice as slow
		{outcomes(1000, 0, 14), outcomes(1000, 0, 14), ""}, // all are slow
		{outcomes(50, 0, 7), outcomes(100, 0, 3),
			"latency above 250ms for 100.0% (50 of 50) of this server's responses, compared with 0.0% (0 of 100) on the other servers"},
	} {
		if _, got := compareWithOtherServers(c.own, c.others, defaults()); got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
	if _, got := compareWithOtherServers(outcomes(100, 100, 14), outcomes(100, 0, 0), &config.OutlierDetection{}); got != "" {
		t.Errorf("with both tests off: %s", got)
	}
}

func TestCountsSinceIgnoresResets(t *testing.T) {
	t.Parallel()
	got := attemptsByAddr{"a": {Attempts: 9, Errors: 3}, "idle": {Attempts: 5}, "reset": {Attempts: 9}, "new": {Attempts: 1}}.
		increaseSince(attemptsByAddr{"a": {Attempts: 5, Errors: 1}, "idle": {Attempts: 5}, "reset": {Attempts: 5, Errors: 1}})
	if len(got) != 2 || got["a"] != (outcome.Counts{Attempts: 4, Errors: 2}) || got["new"].Attempts != 1 {
		t.Error(got)
	}
}

func TestEjectionTimeGrowsAndResets(t *testing.T) {
	t.Parallel()
	d := &ejectionDocument{}
	now := time.Time{}
	usable := map[string]bool{"a": true, "b": true}
	var got []time.Duration
	for _, pause := range []time.Duration{0, 0, time.Minute, 0, 0, 0, 5 * time.Minute} {
		now = now.Add(pause)
		d.ejectOutliers(now, defaults(), usable, []outlier{{addr: "a"}})
		if d.ejectOutliers(now.Add(time.Second), defaults(), usable, []outlier{{addr: "a"}, {addr: "b"}}) {
			t.Error("an ejection was extended, or both servers were ejected")
		}
		got = append(got, d.Records[0].Until.Sub(now))
		now = d.Records[0].Until
	}
	if fmt.Sprint(got) != "[30s 1m0s 2m0s 4m0s 5m0s 5m0s 30s]" {
		t.Error(got)
	}
}

// TestDetector runs two nodes by hand. Neither has enough requests for a decision of its own.
func TestDetector(t *testing.T) {
	t.Parallel()
	good := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "") })
	bad := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(500, "") })
	log := storetest.NewLog(t)
	now := time.Now()
	var nodes []*Detector
	var balancers []*lbtest.Balancer
	for range 2 {
		b := lbtest.Start(t, "http { upstream app { outlier_detection latency=off; server "+good.Addr()+" fail_timeout=1h; server "+bad.Addr()+
			"; } server { listen 127.0.0.1:8080; location / { proxy_pass http://app; } } }")
		balancers = append(balancers, b)
		nodes = append(nodes, NewDetector(Options{
			Store:    log.NewNode(nil),
			Balancer: b.Balancer,
			CollectReports: func(context.Context) (list []Report) {
				for _, n := range nodes {
					// A stalled machine must not make the report too old.
					n.running = true
					n.lastReportTime = time.Now()
					list = append(list, n.Report())
				}
				return list
			},
		}))
	}
	expect := func(at time.Time, want string) {
		t.Helper()
		var got []string
		for i, n := range nodes {
			n.applyEjections(at)
			for _, p := range balancers[i].UnavailablePeers("app") {
				got = append(got, fmt.Sprint(i, strings.NewReplacer(good.Addr(), ":good:", bad.Addr(), ":bad:").Replace(p.AddrText), p.State))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
	nodes[0].detect(t.Context(), now)
	for i := range 60 {
		balancers[i/30].Get("127.0.0.1:8080", "/")
	}
	log.NoQuorum.Store(true)
	nodes[0].detect(t.Context(), now)
	expect(now, "")
	log.NoQuorum.Store(false)
	nodes[0].detect(t.Context(), now)
	expect(now, "0:bad:ejected 1:bad:ejected")

	log.NoQuorum.Store(true)
	expect(now.Add(30*time.Second), "")
	expect(now, "0:bad:ejected 1:bad:ejected")
	good.Stop()
	balancers[1].Get("127.0.0.1:8080", "/")
	expect(now, "0:bad:ejected 1:good:unavail") // an outlier is better than no server

	log.NoQuorum.Store(false)
	const newer = `{"version":2}`
	if _, err := nodes[0].opts.Store.Write(t.Context(), store.Write{Key: "outlier/app", Data: []byte(newer)}); err != nil {
		t.Fatal(err)
	}
	nodes[0].detect(t.Context(), now)
	if data, _, _ := nodes[0].opts.Store.Get("outlier/app"); string(data) != newer {
		t.Errorf("a newer document was replaced by %s", data)
	}
}

func TestServerThatWasDownReturnsWithoutItsFailures(t *testing.T) {
	t.Parallel()
	conf := func(parameter string) string {
		return "http { upstream app { outlier_detection; server 127.0.0.1:1; server 127.0.0.1:2; server 127.0.0.1:3 " + parameter + "; } }"
	}
	for parameter, wantEjected := range map[string]int{"drain": 1, "down": 0} {
		b := lbtest.Start(t, conf(parameter))
		report := Report{"app": {"127.0.0.1:1": {Attempts: 100}, "127.0.0.1:3": {Attempts: 100, Errors: 100}}}
		d := NewDetector(Options{
			Store:          storetest.NewLog(t).NewNode(nil),
			Balancer:       b.Balancer,
			CollectReports: func(context.Context) []Report { return []Report{report} },
		})
		now := time.Now()
		d.detect(t.Context(), now)
		report = nil
		if _, err := b.Reload(conf("")); err != nil {
			t.Fatal(err)
		}
		d.detect(t.Context(), now)
		d.applyEjections(now)
		if got := len(b.UnavailablePeers("app")); got != wantEjected {
			t.Errorf("after %s, %d servers are ejected", parameter, got)
		}
	}
}

func FuzzDocument(f *testing.F) {
	f.Add([]byte(`{"version":1,"ejections":[{"addr":"a","since":"2026-01-01T00:00:00Z","until":"2026-01-01T00:01:00Z"}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if d, err := storedEjections("app").Decode(data); err == nil {
			usable := map[string]bool{"a": true, "b": true, "c": true}
			d.ejectOutliers(time.Time{}, defaults(), usable, []outlier{{addr: "a"}, {addr: "b"}})
			if list, _ := d.activeEjections(time.Time{}, defaults(), usable); len(list) > 1 {
				t.Errorf("%d of 3 servers are ejected", len(list))
			}
		}
	})
}

func TestEjectionsOfDeletedUpstreamsAreDeleted(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, "http { upstream app { outlier_detection; server 127.0.0.1:1; } upstream off { server 127.0.0.1:1; } }")
	s := storetest.NewLog(t).NewNode(nil)
	for _, key := range []config.UpstreamKey{"app", "off", "deleted"} {
		if _, err := s.Write(t.Context(), storedEjections(key).Put(&ejectionDocument{Records: []ejectionRecord{{}}})); err != nil {
			t.Fatal(err)
		}
	}
	committed := false
	d := NewDetector(Options{Store: s, Balancer: b.Balancer, RunsCommittedConfig: func() bool { return committed }})
	d.deleteUnusedEjections(t.Context())
	if list := s.List(keyPrefix); len(list) != 3 {
		t.Errorf("a node without the committed configuration left only %v", list)
	}
	committed = true
	d.deleteUnusedEjections(t.Context())
	if list := s.List(keyPrefix); len(list) != 1 || list[0].Key != "outlier/app" {
		t.Errorf("stored: %v", list)
	}
}

func TestEjectionStaysLiftedUntilAnotherServerAnswers(t *testing.T) {
	t.Parallel()
	addr := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "") }).Addr()
	b := lbtest.Start(t, "http { upstream app { outlier_detection; server unix:/nonexistent/app.sock fail_timeout=0; server "+addr+
		"; } server { listen 127.0.0.1:8080; location / { proxy_pass http://app; } } }")
	s := storetest.NewLog(t).NewNode(nil)
	doc := &ejectionDocument{Records: []ejectionRecord{{upstream.Ejection{Addr: addr}, time.Now().Add(time.Hour)}}}
	if _, err := s.Write(t.Context(), storedEjections("app").Put(doc)); err != nil {
		t.Fatal(err)
	}
	b.Get("127.0.0.1:8080", "/")
	lbtest.Await(t, func() bool { return len(b.UnavailablePeers("app")) == 0 }, func() string { return "fail_timeout has not ended" })
	NewDetector(Options{Store: s, Balancer: b.Balancer}).applyEjections(time.Now())
	if list := b.UnavailablePeers("app"); len(list) != 0 {
		t.Errorf("the only working server is %s", list[0].State)
	}
}
