package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// The hold-down time depends on how long the peer was up before each failure.
func TestHoldDownBackoff(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ up, holds string }{
		{"1h", "0s"},
		{"1h 20s 20s 20s", "0s 0s 0s 0s"},
		{"1h 9.9s", "0s 1s"},
		{"1h 10s", "0s 0s"},
		{"1h 1s 1s 1s 1s 1s 1s 1s", "0s 1s 2s 4s 8s 16s 30s 30s"},
		{"1h 1s 9s 19s 39s", "0s 1s 2s 4s 8s"},      // the uptime needed to count as stable keeps growing
		{"1h 1s 1s 20s 1s 1s", "0s 1s 2s 0s 1s 2s"}, // a stable peer starts over
		{"0s 1s 1s 1s 1s 1s 159s 299s 300s", "0s 1s 2s 4s 8s 16s 30s 30s 0s"},
	} {
		now := time.Now()
		var s flapDamping
		var got []string
		for _, word := range strings.Fields(tt.up) {
			up, err := time.ParseDuration(word)
			if err != nil {
				t.Fatal(err)
			}
			now = now.Add(up)
			s = s.afterFailure(now)
			if s.isHeldDown(now) != (s.holdDown > 0) || s.isHeldDown(now.Add(s.holdDown)) {
				t.Errorf("%s: held for %s, until %s later", tt.up, s.holdDown, s.holdDownEnd.Sub(now))
			}
			got = append(got, s.holdDown.String())
			now = now.Add(s.holdDown + 3*time.Second)
			s.recoveredAt = now
		}
		if strings.Join(got, " ") != tt.holds {
			t.Errorf("up for %s: held for %s, want %s", tt.up, got, tt.holds)
		}
	}
}

// failFor makes a server refuse connections for the given time. It returns how long after the failure each node used
// the server again.
func (c *testCluster) failFor(server string, down time.Duration) (downtimes []time.Duration) {
	c.t.Helper()
	n := len(c.nodes)
	c.setFailure(server, ReasonRefused)
	c.nodes[0].suspect(server)
	began := time.Now()
	downtimes = make([]time.Duration, n)
	for left := n; left > 0; {
		c.advance(10 * time.Millisecond)
		took := time.Since(began)
		if took > time.Minute {
			c.t.Fatalf("after %s: %s", took, c.states(server))
		}
		if took >= down {
			c.setFailure(server, ReasonNone)
		}
		for i, state := range strings.Fields(c.states(server)) {
			if state == "up" && downtimes[i] == 0 && took > 500*time.Millisecond {
				downtimes[i] = took
				left--
			}
		}
	}
	return downtimes
}

// expectDowntime fails if a node used the server again before want or more than a second after it.
func (c *testCluster) expectDowntime(what string, downtimes []time.Duration, want time.Duration) {
	c.t.Helper()
	for i, d := range downtimes {
		if d < want || d > want+time.Second {
			c.t.Errorf("%s: node %d used it again after %s, want %s", what, i, d, want)
		}
	}
}

// A flapping server is held down on all nodes, twice as long each time. One that stays up long enough is not.
func TestFlapDamping(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.configure(4, newCheck(func(c *Check) { c.Interval = time.Second }))
		c.advance(10 * time.Second)
		const down = 600 * time.Millisecond
		c.expectDowntime("first", c.failFor(firstServer, down), down)
		for i, hold := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
			c.advance(time.Duration(i+1) * time.Second)
			c.expect(firstServer, repeatWord(5, "up"))
			c.expectDowntime(fmt.Sprint("again, ", i), c.failFor(firstServer, down), hold*time.Second)
		}
		c.advance(5 * time.Minute)
		c.expectDowntime("after it was steady", c.failFor(firstServer, down), down)
		c.expect("10.0.0.2:80", repeatWord(5, "up"))
		for i, n := range c.nodes {
			held := 0
			for _, line := range n.log {
				if strings.HasPrefix(line, "warn: flap damping keeps peer down for ") &&
					strings.HasSuffix(line, " after recovering, peer 10.0.0.1:80 in upstream \"u\"") {
					held++
				}
			}
			if held != 7 {
				t.Errorf("node %d: %q", i, n.log)
			}
		}
	})
}

func TestFlapDampingIsReported(t *testing.T) {
	runCluster(t, 3, func(c *testCluster) {
		c.configure(2, newCheck(func(c *Check) { c.Interval = time.Second }))
		c.advance(10 * time.Second)
		c.failFor(firstServer, 600*time.Millisecond)
		for range 3 {
			c.failFor(firstServer, 600*time.Millisecond)
		}
		c.setFailure(firstServer, ReasonRefused)
		c.advance(4 * time.Second)
		for i, n := range c.nodes {
			for _, st := range n.checker.Status("u") {
				held := st.Peer.Addr == firstServer
				if (st.HoldDown > 3*time.Second) != held || (st.Health == upstream.HealthUnhealthy) != held {
					t.Errorf("node %d: %+v", i, st)
				}
			}
		}
	})
}

// No server is held down while fewer than half are up.
func TestNoDampingWhenShortOfPeers(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name    string
		servers int
		others  func(*testCluster) // what happens to the other servers while the first is held down
	}{
		{"the only one", 1, func(*testCluster) {}},
		{"the other one fails", 2, func(c *testCluster) { c.setFailure("10.0.0.2:80", ReasonBadStatus) }},
		{"two of four fail", 4, func(c *testCluster) {
			c.setFailure("10.0.0.2:80", ReasonBadStatus)
			c.setFailure("10.0.0.3:80", ReasonBadStatus)
		}},
		{"the other one is ordered down", 2, func(c *testCluster) {
			for _, n := range c.nodes {
				n.setAdminState("10.0.0.2:80", upstream.AdminDown)
			}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			runCluster(t, 3, func(c *testCluster) {
				c.configure(tt.servers, newCheck(func(c *Check) { c.Interval = time.Second }))
				c.advance(10 * time.Second)
				for range 5 { // the next hold-down is 16 s
					c.failFor(firstServer, 600*time.Millisecond)
				}
				c.setFailure(firstServer, ReasonRefused)
				c.advance(2 * time.Second)
				c.setFailure(firstServer, ReasonNone)
				tt.others(c)
				c.advance(3500 * time.Millisecond)
				c.expect(firstServer, repeatWord(3, "up"))
			})
		})
	}
}

// Servers that fail together because of a shared dependency recover together.
func TestNoDampingWhenAllServersFail(t *testing.T) {
	runCluster(t, 3, func(c *testCluster) {
		const servers = 10
		c.configure(servers, newCheck(func(c *Check) { c.Interval = time.Second }))
		c.advance(10 * time.Second)
		for range 6 {
			for _, why := range []FailureReason{ReasonBadStatus, ReasonNone} {
				for i := range servers {
					c.setFailure(serverAddr(i+1), why)
				}
				c.advance(2500 * time.Millisecond)
			}
			for i := range servers {
				c.expect(serverAddr(i+1), repeatWord(3, "up"))
			}
		}
	})
}

// There is no flap damping on a standalone node or with local checks.
func TestNoDampingWithoutSharedChecks(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		nodes int
		local bool
	}{{1, false}, {3, true}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			runCluster(t, tt.nodes, func(c *testCluster) {
				c.configure(2, newCheck(func(c *Check) {
					c.Interval = 200 * time.Millisecond
					c.IsNodeLocal = tt.local
				}))
				c.advance(10 * time.Second)
				for range 8 {
					c.expectDowntime("unshared", c.failFor(firstServer, 600*time.Millisecond), 600*time.Millisecond)
				}
			})
		})
	}
}

// A node that is partitioned during a hold-down immediately relies on its own checks.
func TestDampingEndsOnIsolatedNode(t *testing.T) {
	runCluster(t, 3, func(c *testCluster) {
		c.configure(2, newCheck(func(c *Check) { c.Interval = time.Second }))
		c.advance(10 * time.Second)
		for range 5 { // the next hold-down is 16 s
			c.failFor(firstServer, 600*time.Millisecond)
		}
		c.setFailure(firstServer, ReasonRefused)
		c.advance(2 * time.Second)
		c.setFailure(firstServer, ReasonNone)
		c.advance(5 * time.Second)
		c.expect(firstServer, "unhealthy unhealthy unhealthy")
		c.setIsolated(true, 0)
		c.updateMembership()
		c.advance(time.Second)
		c.expect(firstServer, "up unhealthy unhealthy")
		c.advance(10 * time.Second)
		c.expect(firstServer, "up up up")
	})
}

// A node whose own probes never failed keeps using the server while the others hold it down.
func TestLocalChecksOverrideDamping(t *testing.T) {
	runCluster(t, 3, func(c *testCluster) {
		c.configure(2, newCheck(func(c *Check) { c.Interval = time.Second }))
		c.advance(10 * time.Second)
		for range 5 {
			for _, why := range []FailureReason{ReasonRefused, ReasonNone} {
				for _, n := range c.nodes[1:] {
					c.setFailure(n.id+" "+firstServer, why)
				}
				for range 50 {
					c.advance(50 * time.Millisecond)
					if state, _, _ := strings.Cut(c.states(firstServer), " "); state != "up" && state != "unhealthy" {
						t.Fatal(state)
					}
				}
				if why == ReasonRefused {
					c.expect(firstServer, "up unhealthy unhealthy")
				}
			}
		}
		c.expect(firstServer, "up unhealthy unhealthy") // the others hold it down
		c.advance(20 * time.Second)
		c.expect(firstServer, "up up up")
	})
}

// setAdminState sets a server's admin state on this node.
func (n *clusterNode) setAdminState(server string, o upstream.AdminState) {
	n.cluster.t.Helper()
	for _, p := range n.table.Find("u").Pool().Status(0).Peers {
		if p.Addr != server {
			continue
		}
		orders := map[config.UpstreamKey]upstream.ServerEdits{"u": {AdminStates: map[upstream.ServerID]upstream.AdminState{p.ID: o}}}
		if err := n.table.SetOverlay(upstream.Overlay{Index: 1, Upstreams: orders}); err != nil {
			n.cluster.t.Fatal(err)
		}
	}
}
