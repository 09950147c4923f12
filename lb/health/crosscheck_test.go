package health

import (
	"strings"
	"testing"
	"time"
)

// blockPath makes the probes of firstServer fail on the given nodes.
func (c *testCluster) blockPath(nodes ...int) {
	for _, i := range nodes {
		c.setFailure(c.nodes[i].id+" "+firstServer, ReasonUnreachable)
	}
}

func (c *testCluster) expectNoChangeOn(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		if log := strings.Join(c.nodes[i].log, "\n"); strings.Contains(log, "unhealthy") {
			c.t.Errorf("node %d reaches the server, but logged:\n%s", i, log)
		}
	}
}

// Even a moment without the server would move its sessions.
func TestReachableServerStaysInUseDuringCrossCheck(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.configure(1, newCheck(nil))
		c.advance(10 * time.Second)
		on, off := c.probers(firstServer)
		c.blockPath(on[0], on[1])
		c.advance(20 * time.Second)
		c.expectNoChangeOn(on[2], off[0], off[1])
	})
}

func TestStalledCrossCheckDelaysFailureBriefly(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.failDelay = 3 * time.Second
		c.configure(1, newCheck(nil))
		c.advance(10 * time.Second)
		c.setFailure(firstServer, ReasonUnreachable)
		for range 1000 {
			if strings.Count(c.states(firstServer), "unhealthy") >= 2 {
				break
			}
			c.advance(10 * time.Millisecond)
		}
		c.advance(time.Second)
		c.expect(firstServer, repeatWord(5, "unhealthy"))
	})
}

func TestOwnResultOutlastsReassignment(t *testing.T) {
	runCluster(t, 4, func(c *testCluster) {
		c.configure(1, newCheck(nil))
		c.advance(10 * time.Second)
		on, off := c.probers(firstServer)
		c.blockPath(on[0], on[1])
		c.advance(20 * time.Second)
		c.nodes[off[0]].log = nil
		for _, isolated := range []bool{true, false} {
			c.setIsolated(isolated, on[2])
			c.updateMembership()
			c.advance(20 * time.Second)
		}
		c.expectNoChangeOn(off[0])
	})
}

func TestCrossChecksBeyondRateLimitRunLater(t *testing.T) {
	const servers = 4 * maxCrossCheckProbesPerSec
	runCluster(t, 8, func(c *testCluster) {
		c.configure(servers, newCheck(func(c *Check) { c.Interval = time.Second }))
		c.advance(3 * time.Second)
		for _, n := range c.nodes[1:] {
			for i := range servers {
				c.setFailure(n.id+" "+serverAddr(i+1), ReasonUnreachable)
			}
		}
		c.advance(10 * time.Second)
		for _, p := range c.nodes[0].table.Find("u").Pool().Status(0).Peers {
			if p.State.String() != "up" {
				t.Errorf("%s is %s on the node that reaches it", p.Addr, p.State)
				break
			}
		}
	})
}

// The third prober gives the recovered server new sessions, which the other nodes must honor.
func TestRecoveryThatMostProbersCannotSee(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.configure(1, newCheck(nil))
		c.advance(10 * time.Second)
		on, _ := c.probers(firstServer)
		c.setFailure(firstServer, ReasonRefused)
		c.blockPath(on[0], on[1])
		c.advance(20 * time.Second)
		c.setFailure(firstServer, ReasonNone)
		c.advance(20 * time.Second)
		want := strings.Fields(repeatWord(5, "up"))
		want[on[0]] = "unhealthy"
		want[on[1]] = "unhealthy"
		c.expect(firstServer, strings.Join(want, " "))
	})
}
