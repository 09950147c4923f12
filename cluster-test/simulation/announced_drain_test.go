package simulation

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// Only three of the five nodes check the server.
func TestServerThatAnnouncesShutdownDrainsOnAllNodes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 5, func(c *nodetest.Cluster) {
		closing := c.AddBackend("a")
		c.Start(`match closing { status 503; }
			upstream app { zone app 64k; server ` + closing.Addr + `; server ` + c.AddBackend("b").Addr + `; sticky cookie srv path=/;
				health_check uri=/health interval=1s drain=closing; }` + nodetest.ProxyToApp)
		c.AwaitBackends("a b")
		users := c.LogIn(10)
		awaitDraining := func() {
			for _, n := range c.Nodes {
				awaitCondition(c, n.Name+" to drain the server", func() bool {
					u, err := n.Client().Upstream(c.T.Context(), "app")
					return err == nil && u.Servers[0].Peers[0].State == "draining" && strings.Contains(u.Servers[0].Peers[0].Reason, "health check")
				})
			}
			c.AwaitBackends("b")
			c.Must(c.CheckLogins(users))
		}
		closing.Unhealthy.Store(true)
		awaitDraining()
		restarted := c.Follower()
		restarted.Kill()
		restarted.Start()
		awaitDraining()
		closing.Unhealthy.Store(false)
		c.AwaitBackends("a b")
	})
}
