package clustering

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/servers"
)

// mustAddServer adds a server through the node, which requires a quorum.
func mustAddServer(n *harness.Node, addr string) {
	t := n.Cluster.T
	t.Helper()
	if _, err := n.Client().AddServer(t.Context(), "app", servers.AddServerRequest{Server: addr}); err != nil {
		t.Fatalf("a change through %s: %v", n.Name, err)
	}
}

// TestReplaceMachinesOneByOne replaces each machine as soon as the previous change commits, and checks that there is
// always a quorum.
func TestReplaceMachinesOneByOne(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.WriteConf("upstream app { zone app 64k; }")
	c.Start()
	for i := range 3 {
		next := c.NewNode(4 + i)
		old := c.Nodes[i]
		next.HTTP = strings.ReplaceAll(old.HTTP, old.Addr, next.Addr)
		c.Nodes = append(c.Nodes, next)
		next.WriteConf()
		next.Start()
		c.AwaitFormed()
		old.Quit()
		next.CLI("cluster", "remove", old.Name)
		mustAddServer(next, fmt.Sprintf("127.0.0.1:%d", i+1))
	}
	last := c.Nodes[5]
	c.Await("a vote for each", func() error {
		s, err := last.Client().Status(t.Context())
		if err == nil && (s.Cluster.Voters != 3 || len(s.Cluster.Unreachable) > 0) {
			err = fmt.Errorf("%+v", s.Cluster)
		}
		return err
	})
	c.AwaitHealthy()
}

// TestMoveAllMachines stops all nodes and restarts them at new addresses. It also checks that a copy of a running
// node's data directory is rejected.
func TestMoveAllMachines(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.WriteConf("upstream app { zone app 64k; }")
	c.Start()
	mustAddServer(c.Nodes[0], "127.0.0.1:1")
	for _, n := range c.Nodes {
		n.Kill()
	}
	for _, n := range c.Nodes {
		n.Listen = loopback.FreePortRange(t, 2).String()
	}
	for _, n := range c.Nodes {
		n.WriteConf()
	}
	c.Start()
	mustAddServer(c.Nodes[1], "127.0.0.1:2")

	original := c.Nodes[2]
	cp := c.NewNode(4)
	who, err := os.ReadFile(original.Path("data/node.json"))
	for _, part := range []string{"data/raft", "data/state"} { // the socket cannot be copied
		err = errors.Join(err, os.CopyFS(cp.Path(part), os.DirFS(original.Path(part))))
	}
	err = errors.Join(err, os.WriteFile(cp.Path("data/node.json"), who, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	cp.ConfiguredName = original.Name
	cp.HTTP = strings.ReplaceAll(original.HTTP, original.Addr, cp.Addr)
	cp.WriteConf()
	cp.Launch()
	cp.AwaitRejected("copy")
	cp.Kill()
	mustAddServer(original, "127.0.0.1:3")
	c.AwaitFormed()
	c.AwaitHealthy()
}
