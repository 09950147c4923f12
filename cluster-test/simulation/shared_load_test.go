package simulation

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// startWithOneSlot starts a cluster whose only server has max_conns=1.
func startWithOneSlot(c *nodetest.Cluster) *nodetest.Backend {
	b := c.AddBackend("app")
	c.Start(fmt.Sprintf(`upstream app { zone app 64k sync; server %s max_conns=1; queue 10; }
		server { listen 80; location / { proxy_pass http://app; } location /metrics { metrics; } }`, b.Addr))
	return b
}

// getThroughAll sends a slow request through each node at once.
func getThroughAll(c *nodetest.Cluster, nodes []*nodetest.Node) {
	var requests sync.WaitGroup
	for _, n := range nodes {
		requests.Go(func() {
			if got := nodetest.NewUserOn(c.Clients, 10*time.Second).Get(n.Addr.String(), "/slow?100ms"); got != "app" {
				c.T.Errorf("a client of %s gets %q", n, got)
			}
		})
	}
	requests.Wait()
}

func TestNodeWithoutBackendsBlocksNoSlot(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		b := startWithOneSlot(c)
		faulty := c.Nodes[0]
		repair := faulty.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: b.Machine, Hang: true})
		var stalled sync.WaitGroup
		for range 3 {
			stalled.Go(func() { nodetest.NewUserOn(c.Clients, time.Minute).Get(faulty.Addr.String(), "/") })
		}
		time.Sleep(100 * time.Millisecond)
		getThroughAll(c, c.Others(faulty))
		time.Sleep(30 * time.Second)
		repair()
		time.Sleep(5 * time.Second)
		getThroughAll(c, c.Others(faulty))
		stalled.Wait()
		getThroughAll(c, c.Nodes)
		if peak := b.TakePeak(); peak != 1 {
			c.T.Errorf("the server has had %d requests at once", peak)
		}
	})
}

func TestStatusNamesUnreachableLoadCoordinator(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		startWithOneSlot(c)
		getThroughAll(c, c.Nodes)
		coordinator, member := c.Nodes[0], c.Nodes[1]
		if !strings.Contains(member.Get("/metrics"), `weir_shared_load_coordinator_info{coordinator="n1"} 1`) {
			coordinator, member = member, coordinator
		}
		member.Inject(simhost.Fault{Calls: simhost.Traffic, Protocol: "tcp", Port: nodetest.RaftPort, Hang: true})
		getThroughAll(c, c.Nodes)
		c.Await("the problem", func() error {
			if _, status := member.Run("status"); !strings.Contains(status, fmt.Sprintf("load coordinator %q", coordinator)) {
				return fmt.Errorf("the status is %s", status)
			}
			return nil
		})
	})
}

func TestLimitConnCountsAllNodes(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(fmt.Sprintf(`limit_conn_zone $binary_remote_addr zone=conns:32k sync;
			limit_req_zone $binary_remote_addr zone=rate:32k rate=1000r/s sync;
			server { listen 80; limit_conn conns 1; limit_req zone=rate burst=100; location / { proxy_pass http://%s; } }`, c.AddBackend("app").Addr))
		for i := range 9 {
			if got := c.Nodes[i%3].Get("/slow?30ms"); got != "app" {
				c.T.Errorf("request %d of a client with one connection at a time gets %q", i, got)
			}
		}
		var held sync.WaitGroup
		defer held.Wait()
		held.Go(func() { c.Nodes[0].Get("/slow?1m") })
		time.Sleep(150 * time.Millisecond)
		c.Nodes[1].MustRun("-s", "reload")
		for _, n := range c.Nodes {
			if got := n.Get("/"); !strings.HasPrefix(got, "503") {
				c.T.Errorf("a second connection to %s gets %q", n, got)
			}
		}
		c.Nodes[0].Kill()
		time.Sleep(3 * time.Second)
		if got := c.Nodes[1].Get("/"); got != "app" {
			c.T.Errorf("after the failure of the first node, the client gets %q", got)
		}
	})
}

func TestLimitConnHoldsWhileCoordinatorsRestart(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 4, func(c *nodetest.Cluster) {
		c.Start(fmt.Sprintf(`limit_conn_zone $binary_remote_addr zone=conns:32k sync; limit_conn_log_level info;
			server { listen 80; limit_conn conns 1; location / { proxy_pass http://%s; } }`, c.AddBackend("app").Addr))
		holder := c.Nodes[0]
		holder.Stop()
		holder.Start() // as the newest node, it is not the coordinator
		holder.Inject(simhost.Fault{Calls: simhost.Traffic, Protocol: "tcp", Delay: 20 * time.Millisecond})
		var held sync.WaitGroup
		defer held.Wait()
		defer holder.Kill()
		held.Go(func() { nodetest.NewUserOn(c.Clients, time.Minute).Get(holder.Addr.String(), "/slow?1m") })
		time.Sleep(2 * time.Second)
		for _, n := range c.Others(holder) {
			defer repeatInBackground(10*time.Millisecond, func() {
				if n.Get("/") == "app" {
					c.T.Errorf("%s admits a second connection", n)
				}
			})()
		}
		for _, n := range c.Others(holder) {
			n.Stop()
			n.Start()
			time.Sleep(time.Second)
		}
	})
}
