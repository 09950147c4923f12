package simulation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// checkVIPStaysOn checks that only n has the virtual IP for a period.
func checkVIPStaysOn(c *nodetest.Cluster, n *nodetest.Node, period time.Duration) {
	c.T.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if now := c.Holders(nodetest.VirtualIP); !slices.Equal(now, []*nodetest.Node{n}) {
			c.T.Fatalf("the address has moved from %v to %v", n, now)
		}
	}
}

func TestVirtualIPLeavesHolderThatClientsCannotReach(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 5, func(c *nodetest.Cluster) {
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
		startStickyApp(c, stickyByCookie)
		user := c.LogIn(1)[0]
		time.Sleep(5 * time.Second)
		first := c.Holder(nodetest.VirtualIP)
		for range 4 {
			repair := c.Network.Gateway.Inject(simhost.Fault{Calls: simhost.Traffic, Hang: true})
			checkVIPStaysOn(c, first, 3100*time.Millisecond)
			repair()
			checkVIPStaysOn(c, first, 3*time.Second)
		}

		first.Inject(simhost.Fault{Calls: simhost.Send, Peer: c.ClientMachine, Hang: true})
		first.Inject(simhost.Fault{Calls: simhost.Send, Peer: c.Network.Gateway, Hang: true})
		time.Sleep(3 * time.Second)
		if holders := c.Holders(nodetest.VirtualIP); len(holders) != 1 || holders[0] == first {
			c.T.Fatalf("3s after the link of %s has failed, the holders are %v", first, holders)
		}
		if got := user.Get(nodetest.VirtualIP, "/account"); got != user.Backend {
			c.T.Errorf("the user of %s gets %q", user.Backend, got)
		}
		first.AwaitLog("cannot reach gateway 10.77.0.1 on eth0")
	})
}

func TestVirtualIPWaitsForNodeInCrashLoop(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		preferred := c.Nodes[0]
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24 prefer=" + preferred.Name + ";"
		startStickyApp(c, stickyByCookie)
		restart := func(stop func()) (substitute *nodetest.Node) {
			stop()
			time.Sleep(4 * time.Second)
			substitute = c.Holder(nodetest.VirtualIP)
			preferred.Start()
			return substitute
		}
		for _, stop := range []func(){preferred.Quit, preferred.Stop, preferred.Kill} {
			restart(stop)
			time.Sleep(8 * time.Second)
			checkVIPStaysOn(c, preferred, time.Second)
		}
		checkVIPStaysOn(c, restart(preferred.Kill), 25*time.Second)
		time.Sleep(8 * time.Second)
		checkVIPStaysOn(c, preferred, time.Second)
	})
}

func TestVirtualIPLeavesNodeThatRestartsWithinItsLease(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
		startStickyApp(c, stickyByCookie)
		time.Sleep(5 * time.Second)
		crashing := c.Holder(nodetest.VirtualIP)
		crash := func() {
			crashing.Kill()
			time.Sleep(200 * time.Millisecond)
			crashing.Start()
			time.Sleep(2500 * time.Millisecond)
		}
		crash()
		crash()
		successor := c.Holder(nodetest.VirtualIP)
		if successor == crashing {
			c.T.Fatalf("%s keeps the address after its second crash", crashing)
		}
		crash()
		if exitCode, output := successor.RunWithin(time.Minute, "status"); exitCode == 0 || !strings.Contains(output, "has crashed") {
			c.T.Errorf("after the third crash, the status has exit code %d:\n%s", exitCode, output)
		}
		checkVIPStaysOn(c, successor, 30*time.Second)
		successor.MustRun("status")
	})
}

func TestFailedRepeatOfCloudHookMovesNothing(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		const path = "/usr/local/bin/move-address"
		calls := make(chan *nodetest.Node, 100)
		for _, n := range c.Nodes {
			n.InstallHook(path, func(context.Context, []string) (string, error) {
				calls <- n
				return "", nil
			})
		}
		c.ClusterLines = "address 203.0.113.10 mode=cloud run=" + path + ";"
		startStickyApp(c, stickyByCookie)
		time.Sleep(10 * time.Second)
		var holder *nodetest.Node
		for len(calls) > 0 {
			holder = <-calls
		}
		holder.InstallHook(path, func(context.Context, []string) (string, error) { return "", errors.New("the API is down") })
		standby := c.Others(holder)[0]
		standby.Kill()
		time.Sleep(5 * time.Second)
		standby.Start() // this makes the holder repeat its hook
		holder.AwaitLog("the API is down")
		time.Sleep(10 * time.Second)
		if len(calls) > 0 {
			c.T.Errorf("the address has moved from %s to %s", holder, <-calls)
		}
	})
}
