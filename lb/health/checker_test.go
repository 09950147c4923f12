package health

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

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/upstream"
)

// scenario is a Checker on a fake clock with scripted peers.
type scenario struct {
	t       *testing.T
	start   time.Time
	checker *Checker
	table   upstream.Table

	mu            sync.Mutex
	failing       map[string]bool // by address
	probeDuration time.Duration
	probes        []string // "seconds address", since the last expectProbes
	log           []string
	reports       []string
	running       int
	maxRunning    int
}

// Probe implements Prober.
func (s *scenario) Probe(ctx context.Context, p *ProbeEndpoint) ProbeResult {
	s.mu.Lock()
	s.probes = append(s.probes, fmt.Sprintf("%g %s", time.Since(s.start).Seconds(), p.peer.AddrText))
	s.running++
	s.maxRunning = max(s.maxRunning, s.running)
	slow := s.probeDuration
	s.mu.Unlock()
	if slow > 0 {
		select {
		case <-time.After(slow):
		case <-ctx.Done():
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	if s.failing[p.peer.AddrText] {
		return ProbeResult{Reason: ReasonBadStatus, Detail: "500"}
	}
	return ProbeResult{}
}

func runScenario(t *testing.T, act func(*scenario)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &scenario{t: t, start: time.Now(), failing: map[string]bool{}}
		s.table.Now = func() int64 { return int64(time.Since(s.start)) }
		s.checker = NewChecker(CheckerOptions{
			Log: errorlog.NewFuncLogger(errorlog.Info, func(l errorlog.Level, _ uint64, text string) { s.log = append(s.log, l.String()+": "+text) }),
			SendReport: func(r PeerReport) {
				s.reports = append(s.reports, fmt.Sprintf("%s %s %s", r.Peer.Addr, r.Status, r.Reason))
			},
		})
		act(s)
		s.checker.Close()
	})
}

// configure applies a configuration. servers lists the last octets of the addresses.
func (s *scenario) configure(servers string, checks ...*Check) {
	s.t.Helper()
	cfg := upstream.Config{Key: "u", AllowNoServers: true}
	for n := range strings.FieldsSeq(servers) {
		addr := netip.MustParseAddrPort("10.0.0." + n + ":80")
		cfg.Servers = append(cfg.Servers, upstream.Server{
			Name:         addr.String(),
			ServerParams: config.ServerParams{Weight: 1, MaxFails: 1},
			Addrs:        []upstream.Addr{{AddrPort: addr}},
		})
	}
	for _, c := range checks {
		c.Prober = s
		if c.Mandatory {
			cfg.InitialHealth = upstream.HealthChecking
		}
	}
	change, err := s.table.Prepare(cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	if err := s.table.Commit([]*upstream.PreparedChange{change}); err != nil {
		s.t.Fatal(err)
	}
	if len(checks) == 0 {
		s.checker.Apply(nil)
		return
	}
	s.checker.Apply([]UpstreamChecks{{Upstream: s.table.Find("u"), Checks: checks}})
}

// states returns the current states of the peers.
func (s *scenario) states() string {
	synctest.Wait()
	var words []string
	for _, p := range s.table.Find("u").Pool().Status(0).Peers {
		words = append(words, p.State.String())
	}
	return strings.Join(words, " ")
}

func (s *scenario) expect(states string) {
	s.t.Helper()
	if got := s.states(); got != states {
		s.t.Errorf("after %s: %s, want %s", time.Since(s.start), got, states)
	}
}

func (s *scenario) setFailing(n string, failing bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failing["10.0.0."+n+":80"] = failing
}

func (s *scenario) setProbeDuration(slow time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.probeDuration = slow
}

// expectProbes checks the probes since the last call. Times are in seconds.
func (s *scenario) expectProbes(want ...string) {
	s.t.Helper()
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range want {
		at, n, _ := strings.Cut(want[i], " ")
		want[i] = at + " 10.0.0." + n + ":80"
	}
	if !slices.Equal(s.probes, want) {
		s.t.Errorf("probes %q, want %q", s.probes, want)
	}
	s.probes = nil
}

func newCheck(change func(*Check)) *Check {
	c := &Check{Key: "k", MatchName: "m", Interval: 5 * time.Second, FailThreshold: 1, PassThreshold: 1}
	if change != nil {
		change(c)
	}
	return c
}

func TestCheckerInterval(t *testing.T) {
	runScenario(t, func(s *scenario) {
		s.configure("1", newCheck(nil))
		time.Sleep(12 * time.Second)
		s.expectProbes("0 1", "5 1", "10 1")
		s.expect("up")
		if len(s.log) != 0 {
			t.Errorf("a healthy peer is in the log: %q", s.log)
		}
	})
}

// Probes are more frequent while the status is changing, and return to the interval afterwards.
func TestCheckerFasterWhileChanging(t *testing.T) {
	runScenario(t, func(s *scenario) {
		s.configure("1", newCheck(func(c *Check) {
			c.FailThreshold = 3
			c.PassThreshold = 2
		}))
		time.Sleep(4 * time.Second)
		s.expectProbes("0 1", "1 1")
		s.setFailing("1", true)
		time.Sleep(3500 * time.Millisecond) // 7.5
		s.expect("up")
		s.expectProbes("6 1", "7 1")
		time.Sleep(time.Second)
		s.expect("unhealthy")
		time.Sleep(4600 * time.Millisecond) // 13.1
		s.expectProbes("8 1", "13 1")
		s.setFailing("1", false)
		time.Sleep(5 * time.Second) // 18.1
		s.expect("unhealthy")
		time.Sleep(time.Second)
		s.expect("up")
		s.expectProbes("18 1", "19 1")
		want := []string{
			`error: peer is unhealthy (status: 500), health check "m" of peer 10.0.0.1:80 in upstream "u"`,
			`notice: peer is healthy, health check "m" of peer 10.0.0.1:80 in upstream "u"`,
		}
		if !slices.Equal(s.log, want) {
			t.Errorf("log %q", s.log)
		}
		if got, want := strings.Join(s.reports, "; "), "10.0.0.1:80 up none; "+
			"10.0.0.1:80 suspect status; 10.0.0.1:80 down status; 10.0.0.1:80 up none"; got != want {
			t.Errorf("reports %s, want %s", got, want)
		}
	})
}

func TestCheckerFastBounds(t *testing.T) {
	runScenario(t, func(s *scenario) {
		s.setFailing("1", true)
		s.configure("1", newCheck(func(c *Check) {
			c.Interval = 300 * time.Millisecond
			c.FailThreshold = 3
		}))
		time.Sleep(250 * time.Millisecond)
		s.expectProbes("0 1", "0.1 1", "0.2 1")
		s.configure("1") // forgets that the peer is down
		s.configure("1", newCheck(func(c *Check) {
			c.Key = "slow"
			c.Interval = time.Hour
			c.FailThreshold = 2
		}))
		time.Sleep(2 * time.Second)
		s.expectProbes("0.25 1", "1.25 1")
	})
}

// Probes of many peers are staggered, and the first ones run as early as possible.
func TestCheckerStaggersProbes(t *testing.T) {
	runScenario(t, func(s *scenario) {
		var servers []string
		for i := range 200 {
			servers = append(servers, fmt.Sprint(i+1))
		}
		s.configure(strings.Join(servers, " "), newCheck(nil))
		time.Sleep(200 * time.Millisecond)
		synctest.Wait()
		s.mu.Lock()
		if n := len(s.probes); n < 200 || n > 210 {
			t.Errorf("%d probes at once", n)
		}
		s.probes = nil
		s.mu.Unlock()
		time.Sleep(10 * time.Second) // the first probes ran together; the second ones spread out
		s.mu.Lock()
		s.probes = nil
		s.mu.Unlock()
		time.Sleep(5 * time.Second)
		s.mu.Lock()
		defer s.mu.Unlock()
		perStroke := map[int]int{}
		for _, p := range s.probes {
			var at float64
			var who string
			fmt.Sscan(p, &at, &who)
			perStroke[int(at*4)]++
			if at*4 != float64(int(at*4)) {
				t.Errorf("a non-urgent probe starts at %g, between ticks", at)
			}
		}
		for at, n := range perStroke {
			if n > 14 { // an even spread would give 10
				t.Errorf("%d probes in a quarter of a second, at %d", n, at)
			}
		}
		if n := len(s.probes); n < 198 || n > 202 {
			t.Errorf("%d probes in an interval", n)
		}
	})
}

func TestCheckerJitter(t *testing.T) {
	runScenario(t, func(s *scenario) {
		s.configure("1", newCheck(func(c *Check) { c.Jitter = 2 * time.Second }))
		time.Sleep(1000 * time.Second)
		s.mu.Lock()
		defer s.mu.Unlock()
		last := 0.0
		low := 10.0
		high := 0.0
		for i, p := range s.probes {
			var at float64
			fmt.Sscan(p, &at)
			if i > 0 {
				low = min(low, at-last)
				high = max(high, at-last)
			}
			last = at
		}
		if low < 5 || low > 5.5 || high > 7 || high < 6.5 {
			t.Errorf("between two probes are %gs to %gs, want 5 to 7", low, high)
		}
	})
}

// The next probe does not start until the previous one has finished.
func TestCheckerSlowPeer(t *testing.T) {
	runScenario(t, func(s *scenario) {
		s.setProbeDuration(12 * time.Second)
		s.configure("1", newCheck(nil))
		time.Sleep(30 * time.Second)
		s.expectProbes("0 1", "12 1", "24 1")
		if s.maxRunning != 1 {
			t.Errorf("%d probes of one peer at a time", s.maxRunning)
		}
	})
}

func TestCheckerMandatory(t *testing.T) {
	runScenario(t, func(s *scenario) {
		mandatory := func() *Check {
			return newCheck(func(c *Check) {
				c.Mandatory = true
				c.PassThreshold = 2
			})
		}
		s.setFailing("2", true)
		s.configure("1 2", mandatory())
		time.Sleep(time.Millisecond)
		s.expect("checking unhealthy")
		time.Sleep(1500 * time.Millisecond)
		s.expect("up unhealthy")
		s.configure("1 2 3", mandatory()) // add a server
		s.expect("up unhealthy checking")
		time.Sleep(1500 * time.Millisecond)
		s.expect("up unhealthy up")
	})
}

// A reload keeps the results. A healthy peer starts over only under a mandatory check with new criteria that is not persistent.
func TestCheckerReload(t *testing.T) {
	runScenario(t, func(s *scenario) {
		with := func(key string, persistent bool) *Check {
			return newCheck(func(c *Check) {
				c.Key = key
				c.Criteria = key[:1]
				c.Mandatory = true
				c.Persistent = persistent
				c.PassThreshold = 2
			})
		}
		s.setFailing("2", true)
		s.configure("1 2", with("a", false))
		time.Sleep(1500 * time.Millisecond)
		s.expect("up unhealthy")
		s.expectProbes("0 1", "0.001 2", "1 1")
		s.configure("1 2", with("a", false))
		s.expect("up unhealthy")
		s.expectProbes() // nothing is due
		s.setProbeDuration(time.Second)
		s.configure("1 2", with("a with another timeout", false))
		s.expect("up unhealthy")
		s.configure("1 2", with("b", false))
		s.expect("checking unhealthy")
		s.setProbeDuration(0)
		time.Sleep(3 * time.Second)
		s.expect("up unhealthy")
		s.setProbeDuration(time.Second)
		s.configure("1 2", with("c", true))
		s.expect("up unhealthy")
		time.Sleep(3 * time.Second)
		s.expect("up unhealthy")
		s.configure("1 2")
		s.expect("up up")
		s.mu.Lock()
		s.probes = nil
		s.mu.Unlock()
		time.Sleep(time.Minute)
		s.expectProbes()
	})
}

// One failing check makes a peer unhealthy, and all checks must pass for it to recover.
func TestCheckerSeveralChecks(t *testing.T) {
	runScenario(t, func(s *scenario) {
		s.setFailing("1", true)
		s.configure("1", newCheck(nil), newCheck(func(c *Check) {
			c.Key = "b"
			c.FailThreshold = 2
		}))
		s.expect("unhealthy")
		time.Sleep(4 * time.Second)
		s.setFailing("1", false)
		time.Sleep(1500 * time.Millisecond)
		s.expect("unhealthy") // the second check has not run yet
		time.Sleep(5 * time.Second)
		s.expect("up")
		if len(s.log) != 2 {
			t.Errorf("log %q", s.log)
		}
		for _, st := range s.checker.Status("u") {
			if st.Counts.Checks < 5 || st.Counts.Unhealthy != 2 || !st.Counts.Passed || st.Health != upstream.HealthUsable {
				t.Errorf("status %+v", st)
			}
		}
	})
}

// Peers from DNS are checked like configured ones, until they are removed.
func TestCheckerResolvedPeers(t *testing.T) {
	runScenario(t, func(s *scenario) {
		q := config.Question{Host: "app"}
		cfg := upstream.Config{
			Key:            "u",
			AllowNoServers: true,
			Servers:        []upstream.Server{{Name: "app", ServerParams: config.ServerParams{Weight: 1}, DNSQuery: q, Port: 80}},
		}
		change, err := s.table.Prepare(cfg)
		if err == nil {
			err = s.table.Commit([]*upstream.PreparedChange{change})
		}
		if err != nil {
			t.Fatal(err)
		}
		c := newCheck(nil)
		c.Prober = s
		r := s.table.Find("u")
		s.checker.Apply([]UpstreamChecks{{Upstream: r, Checks: []*Check{c}}})
		answer := func(addrs ...string) {
			a := []config.Record{{}}
			for _, addr := range addrs {
				a[0].Addrs = append(a[0].Addrs, netip.MustParseAddr(addr))
			}
			if err := r.SetDNSAnswer(q, a); err != nil {
				t.Error(err)
			}
		}
		s.setFailing("2", true)
		answer("10.0.0.1", "10.0.0.2")
		s.expect("up up") // the second peer is probed a millisecond later
		time.Sleep(time.Millisecond)
		s.expect("up unhealthy")
		s.expectProbes("0 1", "0.001 2")
		answer("10.0.0.2", "10.0.0.3")
		s.expect("unhealthy up")
		time.Sleep(5 * time.Second)
		synctest.Wait()
		s.mu.Lock()
		if all := strings.Join(s.probes, ","); strings.Contains(all, "10.0.0.1:") || !strings.Contains(all, "10.0.0.3:") {
			t.Errorf("probes %s", all)
		}
		s.mu.Unlock()
	})
}
