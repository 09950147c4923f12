package simulation

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// The firewall does not stop ARP, and the other nodes still hear the holder.
func TestVirtualIPLeavesHolderThatReceivesNothing(t *testing.T) {
	testtier.Race(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
		startStickyApp(c, stickyByCookie)
		user := c.LogIn(1)[0]
		time.Sleep(5 * time.Second)
		first := c.Holder(nodetest.VirtualIP)
		repairTCP := first.Inject(simhost.Fault{Calls: simhost.Receive, Protocol: "tcp", Hang: true})
		repairUDP := first.Inject(simhost.Fault{Calls: simhost.Receive, Protocol: "udp", Hang: true})
		time.Sleep(8 * time.Second)
		holders := c.Holders(nodetest.VirtualIP)
		if len(holders) != 1 || holders[0] == first {
			c.T.Fatalf("8s after the firewall of %s has closed, the holders are %v", first, holders)
		}
		checkStays := func() {
			for range 40 {
				if now := c.Holders(nodetest.VirtualIP); !slices.Equal(now, holders) {
					c.T.Fatalf("the address has moved from %v to %v", holders, now)
				}
				if got := user.Get(nodetest.VirtualIP, "/account"); got != user.Backend {
					c.T.Fatalf("the user of %s gets %q", user.Backend, got)
				}
				time.Sleep(250 * time.Millisecond)
			}
		}
		checkStays()
		repairTCP()
		repairUDP()
		checkStays()
	})
}
