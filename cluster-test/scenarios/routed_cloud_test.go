package scenarios

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/monitor"
)

const maxCloudFailover = 5 * time.Second

func startCloudCluster(t *testing.T) *routedCluster {
	c := newRoutedCluster(t)
	for _, n := range c.Nodes {
		n.ClusterLines = fmt.Sprintf("address %s mode=cloud run=%s;", routedAddr, c.router.CloudHook(n))
	}
	c.start()
	c.AwaitHealthy()
	c.startVisitors()
	return c
}

// routeLeadsToOneOf returns a check that the address is on one of the nodes.
func (c *routedCluster) routeLeadsToOneOf(nodes ...*harness.Node) func() error {
	return func() error {
		var errs []error
		for _, n := range nodes {
			errs = append(errs, c.router.CheckRoute(routedAddr, n))
		}
		if slices.Contains(errs, nil) {
			return nil
		}
		return errors.Join(errs...)
	}
}

// awaitHolder waits until a node's status and the router agree on the holder, and that serves the visitors.
func (c *routedCluster) awaitHolder(via *harness.Node) (holder *harness.Node) {
	c.T.Helper()
	c.Await("one holder", func() error {
		status, err := via.Client().Status(c.T.Context())
		if err != nil || len(status.Cluster.VirtualIPs[0].Nodes) != 1 {
			return errors.Join(err, fmt.Errorf("got %+v", status.Cluster))
		}
		holder = c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return n.Name == status.Cluster.VirtualIPs[0].Nodes[0].Name })]
		return c.router.CheckRoute(routedAddr, holder)
	})
	c.awaitTraffic(holder)
	return holder
}

// TestCloudVirtualIP checks the failover of an address that a hook moves in a router.
func TestCloudVirtualIP(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	c := startCloudCluster(t)
	holder := c.awaitHolder(c.Nodes[0])
	if got, want := c.router.HookCalls(holder)[0], "take "+routedAddr+" lo\n"; got != want {
		t.Errorf("the hook's arguments are %q, want %q", got, want)
	}

	standbyCalls := func() int {
		return len(c.router.HookCalls(c.others(holder)[0])) + len(c.router.HookCalls(c.others(holder)[1]))
	}
	before := standbyCalls()
	holder.Upgrade()
	c.AwaitHealthy()
	if c.awaitHolder(c.Nodes[0]) != holder || standbyCalls() != before {
		t.Error("an upgrade has moved the address")
	}

	c.checkTime("failover after a shutdown", maxCloudFailover, holder.Quit, c.routeLeadsToOneOf(c.others(holder)...))
	holder.Start()
	c.AwaitHealthy()

	holder = c.awaitHolder(c.Nodes[0])
	c.checkTime("failover after a crash", maxCloudFailover, holder.Kill, c.routeLeadsToOneOf(c.others(holder)...))
	holder.Start()
	c.AwaitHealthy()

	holder = c.awaitHolder(c.Nodes[0])
	var heal func()
	c.checkTime("failover after a partition", maxCloudFailover, func() { heal = c.isolate(holder) }, c.routeLeadsToOneOf(c.others(holder)...))
	c.AwaitProblem(monitor.KindNoQuorum, "", holder)
	next := c.awaitHolder(c.others(holder)[0])
	c.router.IP(fmt.Sprintf("route replace %s via %v", routedAddr, holder.Host.Addr)) // as if an earlier call had taken effect late
	heal()
	c.Await("the holder to repeat its hook", c.routeLeadsToOneOf(next))
	c.AwaitHealthy()
	for _, n := range c.Nodes {
		c.awaitHolder(n)
	}
}

// TestCloudVirtualIPWithFailingHook checks that a node whose hook fails reports that, and hands the address to one whose hook works.
func TestCloudVirtualIPWithFailingHook(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	c := startCloudCluster(t)
	holder := c.awaitHolder(c.Nodes[0])
	broken := c.others(holder)[0]
	working := c.others(holder)[1]
	c.router.SetHookFails(broken, true)
	working.CLI("node", "drain", "--timeout", "0")
	c.AwaitProblem(monitor.KindNodeDraining+"/"+working.Name, "", holder, broken)
	holder.CLI("node", "drain", "--timeout", "0")

	// The last candidate keeps retrying, and meanwhile the draining holder serves.
	c.AwaitProblem(failover.KindVIPHookFailed+"/"+broken.Name+"/"+routedAddr, `take: exit status 1; output: "access denied"`, c.Nodes...)
	c.Await("five failures", func() error {
		metrics, err := c.get(broken, "/metrics")
		_, count, _ := strings.Cut(metrics, `weir_virtual_ip_hook_failures_total{address="`+routedAddr+`"} `)
		var failures int
		if _, scanErr := fmt.Sscan(count, &failures); scanErr != nil || failures < 5 {
			return errors.Join(err, fmt.Errorf("the metrics show %d", failures))
		}
		return nil
	})
	if err := harness.CheckLogged(`failed: take: exit status 1; output: "access denied"`, broken); err != nil {
		t.Error(err)
	}
	if c.awaitHolder(broken) != holder {
		t.Error("a node whose hook fails counts as the holder")
	}
	if failed := c.takeBrokenRequests(); len(failed) > 0 {
		t.Errorf("requests broke off: %v", failed)
	}

	c.checkTime("the move to a working node", maxCloudFailover, func() { working.CLI("node", "up") }, c.routeLeadsToOneOf(working))
	if c.awaitHolder(broken) != working {
		t.Error("the address has moved again")
	}
}
