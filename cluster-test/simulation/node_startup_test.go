package simulation

import (
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// startupSyncWait is how long a node keeps its client ports closed while no other node responds.
const startupSyncWait = 2 * time.Second

// launchBesideSilentNode launches the first node, and lets half of startupSyncWait pass. The Raft port of the second one accepts
// connections, but never responds.
func launchBesideSilentNode(c *nodetest.Cluster) *nodetest.Node {
	n, silent := c.Nodes[0], c.Nodes[1]
	_, err := silent.Shell.Listen("tcp", fmt.Sprint(silent.Addr, ":", nodetest.RaftPort))
	c.Must(err)
	n.HTTP = upstreamOfNewBackend(c, "one")
	n.WriteConf()
	n.Launch()
	time.Sleep(startupSyncWait / 2)
	return n
}

// A node that gets no response reports that it is waiting, and accepts clients after the timeout.
func TestStartupSyncTimesOut(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		start := time.Now()
		n := launchBesideSilentNode(c)
		if got := readNodeStatus(c, n).PortsClosed; got != "the node is starting, and is not a member of a cluster yet" {
			c.T.Errorf("the reason for the closed ports is %q", got)
		}
		if got := n.Get("/"); !strings.Contains(got, "connection refused") {
			c.T.Errorf("the node accepts clients: %s", got)
		}
		n.AwaitStartup()
		if got := n.Get("/"); got != "one" || time.Since(start) < startupSyncWait {
			c.T.Errorf("got %s after %v", got, time.Since(start))
		}
		if got := readNodeStatus(c, n).PortsClosed; got != "" {
			c.T.Errorf("the ports are reported as closed: %s", got)
		}
	})
}

func TestQuitDuringStartupSync(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*nodetest.Node){"quit": (*nodetest.Node).Quit, "stop": (*nodetest.Node).Stop} {
		nodetest.Run(t, 2, func(c *nodetest.Cluster) {
			n := launchBesideSilentNode(c)
			n.Inject(simhost.Fault{Calls: simhost.Listen, Port: 80, Err: syscall.EACCES}) // an attempt to open the port would be logged
			stop(n)
			if strings.Contains(n.Log(), "[emerg]") || strings.Contains(n.Log(), "ermission denied") {
				c.T.Errorf("%s: the node has failed, or has tried to accept clients", name)
			}
		})
	}
}

// The first request to a restarted node, and to a new one, is routed by changes that were made while it was away.
func TestCatchUpBeforeServing(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		one := c.AddBackend("one").Addr
		c.Start("upstream app { zone app 64k; server " + one + "; }" + nodetest.ProxyToApp)
		c.Nodes[2].Stop()
		leader := c.Leader()
		for i := range 150 { // more than two batches of the log
			addAppServer(c, leader, fmt.Sprint("127.0.0.1:", i+1), "down")
		}
		addAppServer(c, leader, c.AddBackend("two").Addr)
		last := setAdminState(c, leader, "app", one, "down")
		for _, n := range []*nodetest.Node{c.Nodes[2], c.AddNode()} {
			// Catching up must take longer than the pause between two requests.
			repair := leader.Inject(simhost.Fault{Calls: simhost.Send, Peer: n.Machine, Delay: 10 * time.Millisecond})
			n.WriteConf()
			n.Launch()
			got := n.Get("/")
			for start := time.Now(); strings.Contains(got, "connection refused") && time.Since(start) < time.Minute; {
				time.Sleep(5 * time.Millisecond)
				got = n.Get("/")
			}
			if applied := readNodeStatus(c, n).Applied; applied < last.Index || got != "two" {
				c.T.Errorf("%s opened its ports at index %d of %d, and responds %q", n, applied, last.Index, got)
			}
			repair()
		}
	})
}

// A node that reaches too few others does not wait for a leader.
func TestServeWithoutQuorum(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		for _, n := range c.Nodes {
			n.Stop()
		}
		n := c.Nodes[0]
		n.Start()
		c.Must(n.CheckBackends("one"))
		if strings.Contains(n.Log(), "cannot catch up") {
			c.T.Error("the node has waited for a leader")
		}
	})
}

// A node that is killed cannot save its state at exit, and without a leader it does not replay its log.
func TestKilledNodeKeepsAddedServerWithoutQuorum(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		startStickyApp(c, stickyByCookie)
		time.Sleep(5 * time.Second) // the saves that the formation of the cluster causes must not include the change
		c.Leader().MustRun("upstream", "add", "app", c.AddBackend("d").Addr)
		c.AwaitBackends("a b c d")
		users := c.LogIn(12)
		time.Sleep(15 * time.Second)
		for _, n := range c.Nodes {
			n.Kill()
		}
		n := c.Nodes[0]
		n.Start()
		c.Must(c.CheckLogins(users))
		c.Must(n.CheckBackends("a b c d"))
	})
}

// The BGP speaker opens real sockets.
func TestBGPIsStartupErrorOnSimulatedMachine(t *testing.T) {
	t.Parallel()
	neighbor, err := net.Listen("tcp", "127.0.0.1:0") // a speaker that starts anyway reaches only this test
	if err != nil {
		t.Fatal(err)
	}
	defer neighbor.Close()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := c.AddNode()
		n.HTTP = upstreamOfNewBackend(c, "one")
		n.MainConf = fmt.Sprintf("bgp { local_as 65001; announce %s; neighbor %v as=65000; }", nodetest.VirtualIP, neighbor.Addr())
		n.WriteConf()
		n.Launch()
		n.AwaitLog(`the "bgp" block is not supported on a simulated machine in ` + n.Path("weir.conf"))
		awaitCondition(c, "the node to exit", func() bool { return !n.IsRunning() })
	})
}
