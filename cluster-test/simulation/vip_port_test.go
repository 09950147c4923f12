package simulation

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/failover/portcheck"
)

const portCheckExtraServer = "server { listen 8080; return 200; }"

func startPortCheckSite(c *nodetest.Cluster) (holder *nodetest.Node) {
	c.ClusterLines = "address " + nodetest.VirtualIP + "/24;"
	c.Start("server { listen 80; return 200; }" + portCheckExtraServer)
	holder = c.Holder(nodetest.VirtualIP)
	time.Sleep(8 * time.Second)
	return holder
}

// checkNoPortIsReported checks that no node finds a blocked port for a period.
func checkNoPortIsReported(c *nodetest.Cluster, when string, period time.Duration) {
	c.T.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		for _, n := range c.Running() {
			for _, feature := range n.Features() {
				if s, ok := feature.(*portcheck.Service); ok && len(s.Problems()) > 0 {
					c.T.Fatalf("%s, %s reports %+v", when, n, s.Problems())
				}
			}
		}
	}
}

func TestStatusReportsPortThatHoldersFirewallBeginsToBlock(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		for _, n := range c.Nodes {
			n.Inject(simhost.Fault{Calls: simhost.Receive, Protocol: "tcp", Port: 8080, Hang: true})
		}
		holder := startPortCheckSite(c)
		checkNoPortIsReported(c, "with a port that was always closed", 10*time.Second)
		for _, fault := range []simhost.Fault{{Err: syscall.ECONNREFUSED}, {Hang: true}} {
			fault.Calls = simhost.Receive
			fault.Protocol = "tcp"
			fault.Port = 80
			awaitStatus := func(want bool) {
				c.AwaitWithin(10*time.Second, "the status", func() error {
					for _, n := range c.Nodes {
						_, out := n.Run("status")
						if strings.Contains(out, "port 80 of virtual IP "+nodetest.VirtualIP+" on node "+holder.Name) != want {
							return errors.New(out)
						}
					}
					return nil
				})
			}
			repair := holder.Inject(fault)
			awaitStatus(true)
			checkVIPStaysOn(c, holder, 7*time.Second)
			repair()
			awaitStatus(false)
		}
	})
}

func TestPortCheckIgnoresOtherEvents(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		const period = 10 * time.Second
		holder := startPortCheckSite(c)
		withPort := holder.HTTP
		for _, http := range []string{strings.Replace(withPort, portCheckExtraServer, "", 1), withPort} {
			holder.HTTP = http
			holder.WriteConf()
			reloadThroughSocket(c, holder)
			checkNoPortIsReported(c, "after a reload of the holder", period)
		}

		// The checker loses the address's network, and still reaches the holder's cluster port.
		checker := c.Others(holder)[0]
		repairGateway := checker.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: c.Network.Gateway, Hang: true})
		repairPort := checker.Inject(simhost.Fault{Calls: simhost.Send, Protocol: "tcp", Port: 80, Hang: true})
		checkNoPortIsReported(c, "without the checker's link", period)
		repairGateway()
		repairPort()

		for _, n := range c.Others(holder) {
			n.Inject(simhost.Fault{Calls: simhost.Receive, Protocol: "tcp", Port: 8080, Hang: true})
		}
		holder.MustRun("node", "drain")
		checkNoPortIsReported(c, "after a move to a node whose port was always closed", period)
		holder.MustRun("node", "up")
		c.Holder(nodetest.VirtualIP).Kill()
		checkNoPortIsReported(c, "after a crash", period)
	})
}
