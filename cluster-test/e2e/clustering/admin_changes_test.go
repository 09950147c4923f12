package clustering

import (
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestAdminChangesReachAllNodes checks that a command on one node takes effect on all, and that clients stay on their
// backends.
func TestAdminChangesReachAllNodes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.StartWithApps("")
	c.AwaitBackends("one two")
	three := c.StartApp("three")
	vs := c.LoginClients(12)
	vs.RunDuring(c, func() {
		c.Nodes[0].CLI("upstream", "add", "app", three, "weight=2")
		c.AwaitBackends("one three two")
		c.Nodes[1].CLI("upstream", "drain", "app", c.Apps["one"], "--reason", "new disk")
		c.AwaitBackends("three two")
		c.Nodes[2].CLI("upstream", "up", "app", c.Apps["one"])
		c.AwaitBackends("one three two")
		c.Nodes[1].CLI("upstream", "remove", "app", three)
		c.AwaitBackends("one two")
	})
}
