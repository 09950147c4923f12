package health

import (
	"testing"
	"time"
)

// loseProbes makes the probes of the only server time out after a minute, and repairs it after an outage.
func (c *testCluster) loseProbes(outage time.Duration) (server string) {
	server = serverAddr(1)
	c.failDelay = time.Minute
	c.configure(1, newCheck(nil))
	c.advance(10 * time.Second)
	c.setFailure(server, ReasonTimeout)
	c.advance(outage)
	c.setFailure(server, ReasonNone)
	return server
}

func TestRecoveryOnOneNodeRestartsStalledProbesOnAll(t *testing.T) {
	runCluster(t, 3, func(c *testCluster) {
		server := c.loseProbes(80 * time.Second)
		c.expect(server, "unhealthy unhealthy unhealthy")
		c.nodes[0].checker.Recheck("u")
		c.advance(time.Second)
		c.expect(server, "up up up")
	})
}

func TestProbeFromBeforeRecheckDoesNotCount(t *testing.T) {
	runCluster(t, 1, func(c *testCluster) {
		c.loseProbes(40 * time.Second)
		n := c.nodes[0]
		n.checker.Recheck("u")
		c.advance(time.Minute)
		if len(n.log) > 0 {
			c.t.Errorf("the server's health has changed: %q", n.log)
		}
	})
}
