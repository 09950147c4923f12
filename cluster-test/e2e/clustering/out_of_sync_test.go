package clustering

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestClusterReportsOutOfSyncNodes checks that the other nodes report a live but out-of-sync node with the reason, and
// that it accepts no clients. A node that lost its data directory rejoins under its name once its old member is
// removed.
func TestClusterReportsOutOfSyncNodes(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.StartWithApps("")
	one, n := c.Nodes[0], c.Nodes[2]
	n.Quit()
	former := n.Secret
	n.Secret = filepath.Join(c.Dir, "other")
	c.Keygen(n.Secret)
	n.WriteConf()
	n.Launch()
	n.AwaitRejected("remote node has a different cluster secret")
	c.Await("another node names it", func() error {
		s, err := one.Client().Status(t.Context())
		if err != nil || len(s.Cluster.OutOfSync) != 1 || s.Cluster.OutOfSync[0] != "n3: remote node has a different cluster secret" {
			return fmt.Errorf("%+v, %w", s.Cluster, err)
		}
		return nil
	})
	c.AwaitProblem("out_of_sync/n3", "different cluster secret", c.Nodes[:2]...)
	members, err := one.Client().Members(t.Context())
	if err != nil || len(members) != 3 || members[2].Problem != "remote node has a different cluster secret" || members[1].Problem != "" {
		t.Errorf("%+v, %v", members, err)
	}

	n.Quit()
	n.Secret = former
	n.WriteConf()
	if err := os.RemoveAll(n.Path("data")); err != nil {
		t.Fatal(err)
	}
	n.Launch()
	n.AwaitRejected(`node name "n3" is already in use`)
	c.AwaitProblem("node_unreachable/n3", "", c.Nodes[:2]...) // the member with the old ID
	one.CLI("cluster", "remove", "n3")
	n.AwaitServing()
	members, err = one.Client().Members(t.Context())
	if err != nil || len(members) != 3 || !members[2].Alive {
		t.Errorf("the node accepts clients, but another node lists %+v, %v", members, err)
	}
	c.AwaitFormed()
	c.AwaitHealthy()
	if lines := one.Log(); strings.Contains(lines, "not encrypted with this cluster's key") {
		t.Errorf("the join was logged as a rejection:\n%s", lines)
	}

	n.Quit()
	one.CLI("cluster", "keys", "rotate", "secret")
	one.AwaitOutput(`secret keys: +1 next\n`, "cluster", "status")
	n.Start() // the rotation has waited, so the old secret still admits it
	for _, n := range c.Nodes {
		c.Await("another secret", func() error { return harness.CheckLogged("the cluster secret was rotated", n) })
	}
	c.AwaitFormed()
}
