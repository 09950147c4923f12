package health

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// failRequest lets one request fail at every server, which disables them all on this node.
func (n *clusterNode) failRequest() {
	pool := n.table.Find("u").Pool()
	args := upstream.PickArgs{Now: n.table.Now()}
	for {
		if _, err := pool.Pick(&args); err != nil {
			return
		}
		pool.Release(&args, upstream.AttemptOutcome{Now: args.Now, Failed: true, HeaderTime: -1})
	}
}

// A disabled server returns at once, whether or not this node is one of those that check it, and however often it happens.
func TestReinstate(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		c.configure(2, newCheck(func(k *Check) { k.Interval = time.Minute }))
		c.advance(10 * time.Second)
		for _, n := range c.nodes {
			for range 3 {
				n.failRequest()
				c.expect(serverAddr(1), repeatWord(5, "up"))
				c.expect(serverAddr(2), repeatWord(5, "up"))
			}
		}
		c.advance(10 * time.Second)
		c.takeProbeCount()
		c.advance(time.Minute)
		if n := c.takeProbeCount(); n > 2*maxProbers {
			t.Errorf("%d probes in an interval: some node has gone on checking", n)
		}
	})
}

// A disabled server whose check fails stays out, and returns on every node when the cluster finds it healthy.
func TestReinstateAfterRecovery(t *testing.T) {
	runCluster(t, 5, func(c *testCluster) {
		server := serverAddr(1)
		c.configure(2, newCheck(nil))
		c.advance(10 * time.Second)
		c.setFailure(server, ReasonRefused)
		for _, n := range c.nodes {
			n.failRequest()
		}
		c.advance(time.Second)
		c.expect(server, repeatWord(5, "unhealthy"))
		c.setFailure(server, ReasonNone)
		c.advance(15 * time.Second)
		c.expect(server, repeatWord(5, "up"))
	})
}
