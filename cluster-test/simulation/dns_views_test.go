package simulation

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
)

const appSRVName = "_http._tcp.app.test"

// startWithSRVTargets starts nodes that discover the servers of "app".
func startWithSRVTargets(c *nodetest.Cluster, targets ...*nodetest.Backend) {
	c.SetSRV(appSRVName, targets...)
	c.Start("resolver " + nodetest.NameServer + " ipv6=off; " +
		"upstream app { zone app 64k; server app.test service=http resolve; sticky cookie srv; }" + nodetest.ProxyToApp)
}

// Each node has the incomplete view in turn, because any of them may resolve the name for the others.
func TestIncompleteSRVAnswerOfOneNodeLogsNobodyOut(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		targets := []*nodetest.Backend{c.AddBackend("a"), c.AddBackend("b"), c.AddBackend("c")}
		startWithSRVTargets(c, targets...)
		c.AwaitBackends("a b c")
		users := c.LogIn(9)
		for _, n := range c.Nodes {
			n.SetSRV(appSRVName, targets[:2]...)
			time.Sleep(10 * time.Second)
			c.Must(c.CheckLogins(users))
			n.SetSRV(appSRVName, targets...)
			time.Sleep(6 * time.Second) // until the cached answer has expired
		}
		for _, n := range c.Nodes[:2] {
			n.SetSRV(appSRVName, targets[:2]...)
		}
		c.AwaitBackends("a b")
	})
}

// The nodes change one at a time, as in a rollout, and then change back.
func TestSwitchFromAddressesToSRVLogsNobodyOut(t *testing.T) {
	t.Parallel()
	for name, method := range map[string]string{"cookie": "sticky cookie srv;", "learn": stickyByLearning} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 2, func(c *nodetest.Cluster) {
				targets := []*nodetest.Backend{c.AddBackend("a"), c.AddBackend("b")}
				c.SetSRV(appSRVName, targets...)
				site := func(servers string) string {
					return "resolver " + nodetest.NameServer + " ipv6=off; upstream app { zone app 64k; " + servers + method + " }" + nodetest.ProxyToApp
				}
				fixed := site("server " + targets[0].Addr + "; server " + targets[1].Addr + ";")
				c.Start(fixed)
				users := c.LogIn(9)
				for _, conf := range []string{site("server app.test service=http resolve;"), fixed} {
					for _, n := range c.Nodes {
						n.HTTP = conf
						n.WriteConf()
						n.MustRun("-s", "reload")
						c.Must(c.CheckLogins(users))
					}
				}
			})
		})
	}
}

func TestOneNodeWithWorkingDNSDiscoversServersForAll(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		targets := []*nodetest.Backend{c.AddBackend("a")}
		startWithSRVTargets(c, targets...)
		want := "a"
		c.AwaitBackends(want)
		for _, working := range c.Nodes {
			for _, n := range c.Others(working) {
				n.DNS.On(appSRVName, "SRV", dnstest.Response{Rcode: dnstest.ServerFailure})
			}
			added := c.AddBackend("found-by-" + working.Name)
			targets = append(targets, added)
			working.SetSRV(appSRVName, targets...)
			want += " " + added.Name
			c.AwaitBackends(want)
		}
		awaitTextInStatus(c, c.Nodes[2], "fails on n1, n2")
	})
}
