package clustering

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestConfigDriftInMixedCluster upgrades two of three nodes and rolls one back. Nodes of both versions must report a difference of
// the configurations, and never one of the versions.
func TestConfigDriftInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := driftCluster{harness.NewMixedCluster(harness.NewCluster(t, 3))}
	one := c.Nodes[0]
	two := c.Nodes[1]
	three := c.Nodes[2]
	c.start(one, c.OldBinary, 1)
	c.start(two, c.OldBinary, 1)
	c.start(three, c.OldBinary, 2)
	c.AwaitFormed()
	c.awaitDrift(one, three)

	three.Quit() // the upgrade also corrects the file, so the old nodes must forget the difference
	c.start(three, c.NewBinary, 1)
	c.awaitNoDrift()
	two.Quit()
	c.start(two, c.NewBinary, 1)
	c.awaitNoDrift()

	c.reload(one, 3)
	c.reload(two, 3)
	c.awaitDrift(one, three)
	c.awaitDrift(two, three)
	c.awaitDrift(three, one, two)
	c.Await("the drift in the health summary", func() error {
		summary, _ := three.Status()
		return harness.ContainsAll(summary, "configuration differs on node", `upstream "app"`)
	})
	c.reload(three, 3)
	c.awaitNoDrift()

	c.reload(two, 4)
	c.awaitDrift(three, two)
	two.Quit()
	c.start(two, c.OldBinary, 3)
	c.awaitNoDrift()
}

// driftCluster is a cluster whose configurations differ in the weight of a server.
type driftCluster struct{ *harness.MixedCluster }

func (c driftCluster) writeConf(n *harness.Node, weight int) {
	n.HTTP = fmt.Sprintf(`upstream app { zone app 64k; server 127.0.0.1:1 weight=%[1]d; }
		server { listen %[2]s; location / { return 200 "weight %[1]d"; } location /api { api; } }`, weight, n.Addr)
	n.WriteConf()
}

func (c driftCluster) start(n *harness.Node, binary string, weight int) {
	c.T.Helper()
	c.writeConf(n, weight)
	c.StartWith(n, binary)
}

func (c driftCluster) reload(n *harness.Node, weight int) {
	c.T.Helper()
	c.writeConf(n, weight)
	n.Signal(syscall.SIGHUP)
	c.Await("the reload of "+n.Name, func() error {
		body, err := n.Fetch("", "/")
		if err != nil {
			return err
		}
		return harness.ContainsAll(body, fmt.Sprint("weight ", weight))
	})
}

// awaitDrift waits until n reports exactly the given nodes as different, in its status and in the API.
func (c driftCluster) awaitDrift(n *harness.Node, different ...*harness.Node) {
	c.T.Helper()
	var want []string
	for _, other := range different {
		want = append(want, other.Name+`: upstream "app"`)
	}
	c.Await(fmt.Sprintf("%s to report the differences %q", n.Name, want), func() error {
		s, err := n.Client().Status(c.T.Context())
		if err != nil {
			return err
		}
		if !slices.Equal(s.Cluster.ConfigDiffs, want) {
			return fmt.Errorf("the status has %q", s.Cluster.ConfigDiffs)
		}
		var list []struct{ Same bool }
		if err := n.QueryAPI("", "config/drift", &list); err != nil {
			return err
		}
		same := 0
		for _, other := range list {
			if other.Same {
				same++
			}
		}
		if same != len(c.Nodes)-len(different) {
			return fmt.Errorf("the API has %+v", list)
		}
		return nil
	})
}

func (c driftCluster) awaitNoDrift() {
	c.T.Helper()
	c.AwaitFormed()
	for _, n := range c.Nodes {
		c.awaitDrift(n)
	}
}
