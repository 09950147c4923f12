package simulation

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/servers"
)

// checkRemovedNode waits until a node knows that it was removed, and checks how it rejects changes.
func checkRemovedNode(c *nodetest.Cluster, n *nodetest.Node) {
	c.T.Helper()
	awaitCondition(c, "the node to report its removal", func() bool {
		return readNodeStatus(c, n).RaftStopped == "the cluster rejects this node: it was removed"
	})
	want := fmt.Sprintf(`RejectedByCluster: node %q was removed from the cluster, use another node; `+
		`to rejoin it as a new node, stop it, empty its data directory %q and start it; the change was not accepted`, n, n.Disk.Dir)
	_, err := n.Client().AddServer(c.T.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:3"})
	if got := adminErrorText(err); got != want {
		c.T.Errorf("got %s\nwant %s", got, want)
	}
	awaitCondition(c, "the removed node to list only itself", func() bool {
		list, _ := n.Client().Members(c.T.Context())
		return len(list) == 1 && list[0].Self && list[0].Name == n.Name
	})
}

// A node that has left keeps serving and explains why it rejects changes. The remaining nodes still accept them.
func TestLeave(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		leaving := c.Nodes[2]
		_, err := leaving.Client().Leave(c.T.Context())
		c.Must(err)
		for _, n := range c.Others(leaving) {
			awaitCondition(c, "two members", func() bool {
				total, alive := countMembers(c, n)
				return total == 2 && alive == 2
			})
		}
		checkRemovedNode(c, leaving)
		addAppServer(c, c.Nodes[0], c.AddBackend("two").Addr)
		c.Must(leaving.CheckBackends("one"))
	})
}

// A node removed while offline learns of it on restart, and can rejoin under its name with an empty data directory.
func TestRemovedWhileOffline(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		n := c.Nodes[2]
		n.Stop()
		_, err := c.Nodes[0].Client().RemoveNode(c.T.Context(), n.Name)
		c.Must(err)
		n.Start()
		checkRemovedNode(c, n)
		awaitExactProblems(c, n, "critical raft_stopped/n3", "warning ports_closed/n3")
		n.AwaitLog("Raft has stopped on this node: the cluster rejects this node: it was removed; " +
			"serving the last known good state. To rejoin as a new node, ")
		if got := n.Get("/"); !strings.Contains(got, "connection refused") {
			c.T.Errorf("the removed node accepts clients: %s", got)
		}
		n.AwaitLog("not accepting clients: the cluster rejects this node: it was removed. To rejoin as a new node, ")

		n.Stop()
		c.Must(os.RemoveAll(n.Disk.Dir))
		n.Start()
		c.AwaitFormed()
		awaitExactProblems(c, n)
		addAppServer(c, n, "127.0.0.1:3")
	})
}

// The only voter of two nodes can leave, and the other becomes leader. The last node cannot leave.
func TestLeaveOneByOne(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "one"))
		awaitCondition(c, "a single voter", func() bool {
			status := readNodeStatus(c, c.Leader()).Cluster
			return status.Voters == 1 && status.NonVoters == 1
		})
		leader := c.Leader()
		last := c.Follower()
		_, err := leader.Client().Leave(c.T.Context())
		c.Must(err)
		checkRemovedNode(c, leader)
		addAppServer(c, last, "127.0.0.1:3")
		want := fmt.Sprintf(`Conflict: cannot remove node %q: it is the only voter and no other node can become leader`, last)
		if _, err := last.Client().Leave(c.T.Context()); adminErrorText(err) != want {
			c.T.Errorf("got %s\nwant %s", adminErrorText(err), want)
		}
		addAppServer(c, last, "127.0.0.1:4")
	})
}
