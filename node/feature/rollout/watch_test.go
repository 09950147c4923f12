package rollout

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/outcome"
)

// testClients simulates the clients of a testNode. By default they send 100 requests per second, which all fail while the text of
// the node's version is "broken".
type testClients struct {
	perSecond *outcome.Traffic // replaces the default
	inFlight  int
	ingress   Ingress
	draining  bool

	total   outcome.Traffic
	counted time.Time
}

func (n *testNode) Traffic() outcome.Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	rates := outcome.Traffic{{Served: 100}}
	if n.perSecond != nil {
		rates = *n.perSecond
	} else if n.text == "broken" {
		rates = outcome.Traffic{{Errors: 100}}
	}
	now := time.Now()
	arrived := func(rate uint64) uint64 {
		return rate*uint64(now.UnixMilli())/1000 - rate*uint64(n.counted.UnixMilli())/1000
	}
	for kind, r := range rates {
		if !n.counted.IsZero() {
			n.total[kind] = n.total[kind].Plus(outcome.Sample{
				Served:    arrived(r.Served),
				Errors:    arrived(r.Errors),
				Rejected:  arrived(r.Rejected),
				Malformed: arrived(r.Malformed),
			})
		}
	}
	n.counted = now
	return n.total
}

func (n *testNode) clients() testClients {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.testClients
}

func (n *testNode) InFlight(outcome.TrafficKind) int { return n.clients().inFlight }
func (n *testNode) Ingress() Ingress                 { return n.clients().ingress }
func (n *testNode) IsDraining() bool                 { return n.clients().draining }
func (n *testNode) IsReady() bool                    { return !n.IsDraining() }

// setClients changes the node's clients from now on.
func (n *testNode) setClients(perSecond outcome.Traffic, change func(*testClients)) {
	n.Traffic()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.perSecond = &perSecond
	if change != nil {
		change(&n.testClients)
	}
}

// startWatch lets the canary a, and the others, serve steady traffic for a while. It returns once a runs the version "second".
func (c *testCluster) startWatch(canary, others outcome.Traffic) Rollout {
	c.t.Helper()
	for _, n := range c.nodes {
		n.setClients(others, nil)
	}
	c.nodes[0].setClients(canary, func(t *testClients) { t.ingress = Ingress{[]string{"192.0.2.1"}, []string{"*:80"}} })
	<-time.After(baselinePeriod + 5*time.Second)
	r := c.mustReach(c.apply("second", DefaultCanaryPeriod), WatchingCanary)
	<-time.After(2 * loadTime)
	return r
}

func requests(served, errors, rejected uint64) outcome.Traffic {
	return outcome.Traffic{outcome.Requests: {Served: served, Errors: errors, Rejected: rejected}}
}

func TestWatchJudgesWhatClientsExperience(t *testing.T) {
	testtier.NoRace(t)
	type traffic = outcome.Traffic
	steady := requests(25, 0, 0)
	fewer := requests(20, 0, 0)
	https := traffic{{Served: 500}, {}, {Served: 5}}
	garbage := outcome.Sample{Rejected: 3, Malformed: 3}
	closePort := func(t *testClients) { t.ingress.ListenAddresses = []string{"*:8080"} }
	for name, tc := range map[string]struct {
		before, after, othersBefore, othersAfter traffic
		change                                   func(*testClients)
		want                                     string // part of the failure, or of the note
		passes                                   bool
	}{
		"unchanged":      {before: steady, after: steady, want: "errors were 0.0%", passes: true},
		"closed port":    {before: steady, change: closePort, want: "a second, and the version does not listen on *:80"},
		"closed, 1/s":    {before: requests(1, 0, 0), change: closePort, want: "does not listen"},
		"closed stream":  {before: traffic{{}, {Served: 5}}, change: closePort, want: "served stream sessions fell"},
		"only here":      {before: steady, othersBefore: fewer, othersAfter: fewer, want: "other nodes still have traffic"},
		"hanging":        {before: steady, othersBefore: fewer, change: func(t *testClients) { t.inFlight = 1 }, want: "still waiting"},
		"ended":          {before: steady, want: "the traffic ended", passes: true},
		"ended, garbage": {before: steady, after: traffic{garbage, {}, garbage}, want: "the traffic ended", passes: true},
		"all malformed":  {before: steady, after: traffic{{Rejected: 25, Malformed: 25}}, want: "4xx status or no response rose"},
		"ended on all":   {before: steady, othersBefore: fewer, change: closePort, want: "the traffic ended", passes: true},
		"halved":         {before: steady, after: requests(12, 0, 0), change: closePort, want: "errors were", passes: true},
		"all 404":        {before: steady, after: requests(0, 0, 25), want: "4xx status or no response rose"},
		"all 404, 1/s":   {before: requests(1, 0, 0), after: requests(0, 0, 1), want: "rejected"},
		"half 404":       {before: steady, after: requests(12, 0, 13), want: "4xx status or no response rose"},
		"scanner":        {before: steady, after: traffic{{Served: 25, Rejected: 500}, {Rejected: 9}, {Rejected: 500}}, want: "errors were", passes: true},
		"idle, scanner":  {before: requests(0, 0, 1), after: traffic{{Rejected: 500}, {}, {Rejected: 500}}, want: "errors were", passes: true},
		"no cert":        {before: steady, after: traffic{{Served: 25}, {}, {Errors: 2}}, want: "lack of a certificate rose from none"},
		"wrong cert":     {before: https, after: traffic{{Served: 500}, {}, {Rejected: 5}}, want: "failed TLS handshakes rose"},
		"backing off":    {before: requests(500, 0, 0), after: traffic{{}, {}, {Rejected: 2}}, want: "more handshakes failed"},
		"stream errors":  {before: traffic{{Served: 900}, {Served: 2}}, after: traffic{{Served: 900}, {Errors: 2}}, want: "in stream sessions"},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *testCluster) {
				r := c.startWatch(tc.before, tc.othersBefore)
				for _, n := range c.nodes[1:] {
					n.setClients(tc.othersAfter, nil)
				}
				c.nodes[0].setClients(tc.after, tc.change)
				r = c.await(r, Done)
				if (r.Phase == Done) != tc.passes || !strings.Contains(r.Failure+r.Note, tc.want) {
					t.Errorf("%s: %s%s", r.Phase, r.Failure, r.Note)
				}
			})
		})
	}
}

func TestWatchFollowsTheClientsToAnotherNode(t *testing.T) {
	for name, divert := range map[string]func(*testClients){
		"drained":         func(t *testClients) { t.draining = true },
		"lost virtual IP": func(t *testClients) { t.ingress.VirtualIPs = nil },
	} {
		for want, after := range map[Phase]outcome.Traffic{Done: requests(25, 0, 0), RolledBack: requests(0, 25, 0)} {
			withCluster(t, func(t *testing.T, c *testCluster) {
				r := c.startWatch(requests(25, 0, 0), outcome.Traffic{})
				c.nodes[0].setClients(outcome.Traffic{}, divert)
				c.nodes[2].setClients(requests(25, 0, 0), nil)
				<-time.After(handOverTime + time.Second)
				c.nodes[2].setClients(after, nil)
				r = c.await(r, Done)
				if r.Phase != want || r.Canary != "c" {
					t.Errorf("%s: %s with canary %s, want %s: %s%s", name, r.Phase, r.Canary, want, r.Failure, r.Note)
				}
			})
		}
	}
}

func TestBaselineSurvivesARollback(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		r := c.startWatch(requests(25, 0, 0), outcome.Traffic{})
		c.nodes[0].setClients(requests(0, 25, 0), nil)
		<-time.After(300 * time.Millisecond)
		c.nodes[0].setClients(requests(25, 0, 0), nil)
		c.mustReach(r, RolledBack)
		r = c.mustReach(c.apply("third", DefaultCanaryPeriod), WatchingCanary)
		<-time.After(2 * loadTime)
		c.nodes[0].setClients(outcome.Traffic{}, func(t *testClients) { t.ingress.ListenAddresses = nil })
		c.mustReach(r, RolledBack)
	})
}

func TestCompareErrors(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		before, after outcome.Traffic
		want          bool
	}{
		{requests(1000, 0, 0), requests(0, 5, 0), true},
		{requests(1000, 0, 0), requests(0, 4, 0), false},
		{requests(0, 0, 0), requests(0, 5, 0), true},
		{requests(10000, 0, 0), requests(970, 30, 0), true},
		{requests(100000, 0, 0), requests(99500, 500, 0), false}, // significant, but small
		{requests(800, 200, 0), requests(72, 28, 0), false},      // within chance
		{requests(800, 200, 0), requests(40, 60, 0), true},
		{requests(0, 1000, 0), requests(0, 100, 0), false}, // no worse than before
		{requests(0, 3, 0), requests(50, 50, 0), false},
	} {
		if got := compareErrors(trafficHistory{{Traffic: tc.before}}, trafficInterval{Traffic: tc.after}); (got != "") != tc.want {
			t.Errorf("from %v to %v: %q", tc.before, tc.after, got)
		}
	}
}
