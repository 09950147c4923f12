package health

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

func drainCheck(change func(*Check)) *Check {
	return newCheck(func(c *Check) {
		c.DrainName = "closing"
		if change != nil {
			change(c)
		}
	})
}

// startDraining checks two servers, and lets the first announce its shutdown.
func (c *testCluster) startDraining(check *Check) {
	c.t.Helper()
	c.configure(2, check)
	c.advance(20 * time.Second)
	c.setFailure(firstServer, ReasonDraining)
	c.advance(6 * time.Second)
	c.expect(firstServer, repeatWord(len(c.nodes), "draining"))
}

func TestDrainReachesNodesThatDoNotCheck(t *testing.T) {
	runCluster(t, 7, func(c *testCluster) {
		c.startDraining(drainCheck(nil))
		c.expect(serverAddr(2), repeatWord(7, "up"))
		c.reported = 0
		c.advance(time.Minute)
		c.expect(firstServer, repeatWord(7, "draining"))
		if c.reported != 0 {
			t.Errorf("%d reports without a change", c.reported)
		}
		c.setFailure(firstServer, ReasonNone)
		c.advance(2500 * time.Millisecond) // the first node to notice makes the others look
		c.expect(firstServer, repeatWord(7, "up"))
		for i, n := range c.nodes {
			if len(n.log) != 2 || !strings.Contains(n.log[0], "notice: peer is draining, ") || !strings.Contains(n.log[1], "peer is healthy, ") {
				t.Errorf("node %d: %q", i, n.log)
			}
		}
	})
}

func TestDrainLastsUntilServerHasRestarted(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.startDraining(drainCheck(func(c *Check) { c.FailThreshold = 5 }))
		c.setFailure(firstServer, ReasonRefused)
		for c.states(firstServer) != repeatWord(5, "unhealthy") {
			if states := c.states(firstServer); strings.Contains(states, "up") || time.Since(c.start) > time.Minute {
				t.Fatalf("while the server stops: %s", states)
			}
			c.advance(10 * time.Millisecond)
		}
		c.setFailure(firstServer, ReasonNone)
		c.advance(10 * time.Second)
		c.expect(firstServer, repeatWord(5, "up"))
	})
}

func TestDrainSurvivesLossOfProbers(t *testing.T) {
	runCluster(t, 7, func(c *testCluster) {
		c.startDraining(drainCheck(nil))
		on, _ := c.probers(firstServer)
		c.setIsolated(true, on...)
		c.updateMembership()
		for range 300 {
			c.advance(100 * time.Millisecond)
			c.expect(firstServer, repeatWord(7, "draining"))
		}
	})
}

func TestDrainAcrossReload(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.startDraining(drainCheck(nil))
		c.configure(2, drainCheck(func(c *Check) { c.Key = "another interval" }))
		c.expect(firstServer, repeatWord(5, "draining"))
		c.advance(10 * time.Second)
		c.expect(firstServer, repeatWord(5, "draining"))
		c.configureOn(c.nodes[:1], 2, newCheck(func(c *Check) { c.Key = "without drain" }))
		c.expect(firstServer, "up "+repeatWord(4, "draining"))
	})
}

func TestDrainAcrossUpgrade(t *testing.T) {
	runCluster(t, 1, func(c *testCluster) {
		check := drainCheck(nil)
		c.startDraining(check)
		n := c.nodes[0]
		saved := n.checker.Save("u")
		n.checker.Close()
		c.failDelay = time.Second
		n.checker = NewChecker(n.checker.opts)
		c.configure(2, check)
		c.expect(firstServer, "up")
		n.checker.Load(saved)
		c.expect(firstServer, "draining")
	})
}

// A roll waits for a check that has passed since the restart.
func TestDrainResponseIsNotReadiness(t *testing.T) {
	runCluster(t, 1, func(c *testCluster) {
		c.startDraining(drainCheck(nil))
		for _, s := range c.nodes[0].checker.Status("u") {
			if isDraining := s.Health == upstream.HealthDraining; s.PassedProbesBeganAt.IsZero() != isDraining {
				t.Errorf("%+v", s)
			}
		}
		if r := c.nodes[0].checker.findPeer(upstream.PeerID{Upstream: "u", Server: firstServer, Addr: firstServer}).lastSentReport; r.Status != StatusUp {
			t.Errorf("%+v", r)
		}
	})
}
