package simulation

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const (
	drainCloudIP = "203.0.113.10"
	safeToStop   = "you can now stop"
)

// runDrainTest runs test on a cluster with one kind of address, whose nodes respond with their names.
func runDrainTest(t *testing.T, nodes int, kind string, test func(c *nodetest.Cluster)) {
	t.Parallel()
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		for _, n := range c.Nodes {
			c.ClusterLines = map[string]string{
				"arp":   "address " + nodetest.VirtualIP + "/24;",
				"cloud": "address " + drainCloudIP + " mode=cloud run=" + n.CloudHook() + ";",
				"dns":   "dns 0.0.0.0:5353 zone=lb.example.com;",
			}[kind]
		}
		for _, n := range c.Nodes {
			n.HTTP = "server { listen 80; location / { return 200 " + n.Name + "; } location /ready { ready; } }"
			n.WriteConf()
			n.Launch()
		}
		c.AwaitFormed()
		time.Sleep(5 * time.Second)
		test(c)
	})
}

func nodeBehindCloudIP(c *nodetest.Cluster) *nodetest.Node {
	c.T.Helper()
	got := c.Get(drainCloudIP, "/")
	for _, n := range c.Nodes {
		if n.Name == got {
			return n
		}
	}
	c.T.Fatalf("the cloud address responds with %q", got)
	return nil
}

func impairSuccessorHooks(c *nodetest.Cluster, fault simhost.Fault) (holder *nodetest.Node) {
	holder = nodeBehindCloudIP(c)
	fault.Calls = simhost.RunHook
	for _, n := range c.Others(holder) {
		n.Inject(fault)
	}
	return holder
}

func checkDrainFails(c *nodetest.Cluster, n *nodetest.Node, limit time.Duration, cause string, options ...string) {
	c.T.Helper()
	code, out := n.RunWithin(limit, append([]string{"node", "drain"}, options...)...)
	if code <= 0 || !strings.Contains(out, cause) || strings.Contains(out, safeToStop) {
		c.T.Fatalf("the drain exits with %d, want a failure with %q:\n%s", code, cause, out)
	}
	if got := strings.TrimSpace(n.Get("/ready")); got != "ready" {
		c.T.Fatalf("after a failed drain, the node is %q", got)
	}
}

func awaitCriticalAfterDrain(c *nodetest.Cluster, n *nodetest.Node, text string) {
	c.T.Helper()
	c.AwaitWithin(10*time.Second, "a critical status", func() error {
		_, out := n.Run("status")
		for line := range strings.Lines(out) {
			if strings.Contains(line, text) && strings.Contains(line, "critical") {
				return nil
			}
		}
		return errors.New(out)
	})
}

func TestNodeDrainInParallelLeavesOneNode(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	t.Parallel()
	for kind, nodes := range map[string]int{"arp": 6, "cloud": 3, "dns": 2} {
		t.Run(kind, func(t *testing.T) {
			runDrainTest(t, nodes, kind, func(c *nodetest.Cluster) {
				for _, n := range c.Nodes {
					n.Inject(simhost.Fault{Calls: simhost.Send, Delay: 5 * time.Millisecond})
				}
				for round := range 3 {
					refused := make(chan *nodetest.Node, nodes)
					start := time.Now()
					var drains sync.WaitGroup
					for i, n := range c.Nodes {
						drains.Go(func() {
							time.Sleep(time.Duration(3*i*round) * time.Millisecond)
							if code, out := n.Run("node", "drain"); code != 0 {
								c.T.Log(out)
								refused <- n
							}
						})
					}
					drains.Wait()
					if len(refused) != 1 {
						c.T.Fatalf("%d drains were refused, want 1", len(refused))
					}
					last := <-refused
					addr := map[string]string{"arp": nodetest.VirtualIP, "cloud": drainCloudIP, "dns": last.Addr.String()}[kind]
					if got := c.Get(addr, "/"); got != last.Name {
						c.T.Fatalf("%s responds with %q, want %s", addr, got, last)
					}
					if kind == "dns" && time.Since(start) < 5*time.Second {
						c.T.Fatal("the drain has ended within the TTL")
					}
					for _, n := range c.Others(last) {
						n.MustRun("node", "up")
					}
				}
			})
		})
	}
}

func TestNodeDrainWaitsForSlowHook(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runDrainTest(t, 3, "cloud", func(c *nodetest.Cluster) {
		holder := impairSuccessorHooks(c, simhost.Fault{Delay: 20 * time.Second})
		checkDrainFails(c, holder, 5*time.Second, drainCloudIP, "--timeout", "3s")
		if out := holder.MustRun("node", "drain"); !strings.Contains(out, safeToStop) || nodeBehindCloudIP(c) == holder {
			c.T.Fatalf("the address is on %s after the drain of %s:\n%s", nodeBehindCloudIP(c), holder, out)
		}
	})
}

func TestNodeDrainFailsIfAllHooksFail(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runDrainTest(t, 3, "cloud", func(c *nodetest.Cluster) {
		holder := impairSuccessorHooks(c, simhost.Fault{Err: errors.New("access denied")})
		checkDrainFails(c, holder, 25*time.Second, "hook")
		checkDrainFails(c, holder, 25*time.Second, "hook", "--force=false")
		if out := holder.MustRun("node", "drain", "--force"); strings.Contains(out, safeToStop) || !strings.Contains(out, drainCloudIP) {
			c.T.Fatalf("the forced drain does not name the address:\n%s", out)
		}
		holder.Quit()
		awaitCriticalAfterDrain(c, c.Running()[0], drainCloudIP)
	})
}

func TestNodeDrainFailsIfSuccessorDies(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runDrainTest(t, 2, "arp", func(c *nodetest.Cluster) {
		holder := c.Holder(nodetest.VirtualIP)
		time.AfterFunc(700*time.Millisecond, func() { c.Others(holder)[0].Unplug() })
		checkDrainFails(c, holder, 20*time.Second, "in service")
		c.AwaitWithin(3*time.Second, "the address to return", func() error {
			if got := c.Get(nodetest.VirtualIP, "/"); got != holder.Name {
				return fmt.Errorf("got %q", got)
			}
			return nil
		})
	})
}

func TestNodeDrainWithoutMajority(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	t.Parallel()
	killAllButOneOther := func(c *nodetest.Cluster, holder *nodetest.Node) {
		for _, n := range c.Others(holder)[1:] {
			n.Kill()
		}
		time.Sleep(10 * time.Second)
	}
	t.Run("arp", func(t *testing.T) {
		runDrainTest(t, 5, "arp", func(c *nodetest.Cluster) {
			holder := c.Holder(nodetest.VirtualIP)
			killAllButOneOther(c, holder)
			holder.MustRun("node", "drain")
			if got := c.Get(nodetest.VirtualIP, "/"); got != c.Others(holder)[0].Name {
				c.T.Fatalf("the address responds with %q", got)
			}
		})
	})
	t.Run("cloud", func(t *testing.T) {
		runDrainTest(t, 5, "cloud", func(c *nodetest.Cluster) {
			holder := nodeBehindCloudIP(c)
			killAllButOneOther(c, holder)
			checkDrainFails(c, holder, time.Second, "majority")
			c.Others(holder)[0].MustRun("node", "drain")
		})
	})
}

func TestNodeDrainOfLastNodeWithoutAddressWarns(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runDrainTest(t, 2, "", func(c *nodetest.Cluster) {
		for i, n := range c.Nodes {
			if out := n.MustRun("node", "drain"); strings.Contains(out, "no other node is ready") != (i == 1) {
				c.T.Fatalf("drain of %s:\n%s", n, out)
			}
		}
		awaitCriticalAfterDrain(c, c.Nodes[0], "no node is ready")
	})
}

func TestNodeDrainTellsShortRequestsFromProbes(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runDrainTest(t, 2, "", func(c *nodetest.Cluster) {
		n := c.Nodes[0]
		for path, want := range map[string]string{"/ready": safeToStop, "/": "still receives"} {
			var client sync.WaitGroup
			client.Go(func() {
				for range 45 {
					time.Sleep(331 * time.Millisecond)
					n.Get(path)
				}
			})
			out := n.MustRun("node", "drain")
			client.Wait()
			if !strings.Contains(out, want) {
				c.T.Errorf("with requests for %s, the output lacks %q:\n%s", path, want, out)
			}
		}
	})
}

// The packaged systemd unit sends SIGTERM 5 seconds after SIGQUIT.
func TestNodeDrainAtShutdownOutlastsStop(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runDrainTest(t, 3, "cloud", func(c *nodetest.Cluster) {
		holder := impairSuccessorHooks(c, simhost.Fault{Delay: 12 * time.Second})
		var stops sync.WaitGroup
		stops.Go(holder.Quit)
		time.Sleep(5 * time.Second)
		holder.Stop()
		stops.Wait()
		nodeBehindCloudIP(c)

		start := time.Now()
		for _, n := range c.Running() {
			stops.Go(n.Quit)
		}
		stops.Wait()
		if took := time.Since(start); took > 10*time.Second {
			c.T.Errorf("nodes that stop together have taken %v", took)
		}
	})
}
