package health

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
)

// failRequest lets one request fail at every server, which disables them all on this node.
func (n *clusterNode) failRequest() {
	pool, args := n.table.Find("u").Pool(), upstream.PickArgs{Now: n.table.Now()}
	for {
		if _, err := pool.Pick(&args); err != nil {
			return
		}
		pool.Release(&args, upstream.Outcome{Now: args.Now, Failed: true, HeaderTime: -1})
	}
}

// A disabled server returns at once, whether or not this node is one of those that check it, and however often it happens.
func TestReinstate(t *testing.T) {
	share(t, 5, func(c *cluster) {
		c.serve(2, check(func(k *Check) { k.Interval = time.Minute }))
		c.pass(10 * time.Second)
		for _, n := range c.nodes {
			for range 3 {
				n.failRequest()
				c.expect(serverAddr(1), words(5, "up"))
				c.expect(serverAddr(2), words(5, "up"))
			}
		}
		c.pass(10 * time.Second)
		c.probed()
		c.pass(time.Minute)
		if n := c.probed(); n > 2*mostProbers {
			t.Errorf("%d probes in an interval: some node has gone on checking", n)
		}
	})
}

// A disabled server whose check fails stays out, and returns on every node when the cluster finds it healthy.
func TestReinstateAfterRecovery(t *testing.T) {
	share(t, 5, func(c *cluster) {
		server := serverAddr(1)
		c.serve(2, check(nil))
		c.pass(10 * time.Second)
		c.health(server, ReasonRefused)
		for _, n := range c.nodes {
			n.failRequest()
		}
		c.pass(time.Second)
		c.expect(server, words(5, "unhealthy"))
		c.health(server, ReasonNone)
		c.pass(15 * time.Second)
		c.expect(server, words(5, "up"))
	})
}
