package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const detectionCheckInterval = 5 * time.Second

// backendStateOn returns the state of a server of "app" on a node.
func backendStateOn(c *nodetest.Cluster, n *nodetest.Node, b *nodetest.Backend) string {
	u, err := n.Client().Upstream(c.T.Context(), "app")
	c.Must(err)
	for _, s := range u.Servers {
		for _, p := range s.Peers {
			if p.Addr == b.Addr {
				return p.State
			}
		}
	}
	c.T.Fatalf("%s has no server %s", n, b.Addr)
	return ""
}

func awaitBackendState(c *nodetest.Cluster, b *nodetest.Backend, want string) {
	c.T.Helper()
	c.AwaitOnAll(b.Name+" to be "+want, func(n *nodetest.Node) error {
		got := backendStateOn(c, n, b)
		if got == want {
			return nil
		}
		if got == "unavail" { // after a passive failure only a request retries the server
			n.Get("/")
		}
		return errors.New(got)
	})
}

// checkDetectionTime breaks a backend while one node has traffic. All nodes must stop using it within limit, and no request may fail.
func checkDetectionTime(c *nodetest.Cluster, b *nodetest.Backend, limit time.Duration, fail func() (repair func())) {
	c.T.Helper()
	awaitBackendState(c, b, "up")
	time.Sleep(detectionCheckInterval/5 + rand.N(detectionCheckInterval*2/5))
	busy := c.Nodes[rand.N(len(c.Nodes))]
	user := c.NewUser()
	stop := repeatInBackground(20*time.Millisecond, func() {
		if got := user.Get(busy.Addr.String(), "/"); got != "healthy" && got != b.Name {
			c.T.Errorf("a client of %s gets %q", busy, got)
		}
	})
	defer stop()
	time.Sleep(100 * time.Millisecond)
	repair := fail()
	time.Sleep(limit)
	for _, n := range c.Nodes {
		if backendStateOn(c, n, b) == "up" {
			c.T.Fatalf("%s still uses the server %v after its failure", n, limit)
		}
	}
	stop()
	awaitBackendState(c, b, "unhealthy")
	repair()
}

func TestAllNodesDetectFailedBackendInTime(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for nodes, limits := range map[int]struct{ refused, silent time.Duration }{
		3: {refused: 450 * time.Millisecond, silent: 2450 * time.Millisecond},
		5: {refused: 600 * time.Millisecond, silent: 2600 * time.Millisecond},
	} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
				faulty := c.AddBackend("faulty")
				dead := c.AddBackend("dead") // each failure leaves fewer than half up, so flap damping never applies
				dead.Kill()
				c.Start(fmt.Sprintf("proxy_connect_timeout 1s; proxy_read_timeout 1s; "+
					"upstream app { zone app 64k; %s server %s fail_timeout=1s; server %s; health_check uri=/health interval=%v; } %s",
					addServerLines(c, "healthy"), faulty.Addr, dead.Addr, detectionCheckInterval, nodetest.ProxyToApp))
				kill := func() func() {
					faulty.Kill()
					return faulty.Start
				}
				for range 2 {
					checkDetectionTime(c, faulty, limits.refused, kill)
					checkDetectionTime(c, faulty, limits.silent, faulty.Hang)
				}
			})
		})
	}
}
