package clustering

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// startAtOnce starts all nodes together, and waits until the first one reports them all as healthy.
func startAtOnce(c *harness.Cluster) {
	c.T.Helper()
	for _, n := range c.Nodes {
		n.Launch()
	}
	for _, n := range c.Nodes {
		n.AwaitServing()
	}
	awaitAllHealthy(c, c.Nodes[0])
}

func awaitAllHealthy(c *harness.Cluster, asked *harness.Node) {
	c.T.Helper()
	c.Await("all nodes to be healthy", func() error {
		h, err := asked.Client().Health(c.T.Context())
		if err == nil && (!h.Healthy || len(h.Nodes) != len(c.Nodes)) {
			err = fmt.Errorf("%d nodes report the problems %+v", len(h.Nodes), h.Problems)
		}
		return err
	})
}

// awaitExportedProblem waits until a node's metrics show another node as unreachable.
func awaitExportedProblem(scraped, failed *harness.Node) {
	scraped.Cluster.T.Helper()
	want := fmt.Sprintf(`kind="node_unreachable",object=%q`, failed.Name)
	scraped.Cluster.Await(scraped.Name+" to export "+want, func() error {
		text, err := scraped.Fetch("", "/metrics")
		if err == nil && !strings.Contains(text, want) {
			err = fmt.Errorf("the metrics lack %s", want)
		}
		return err
	})
}

func TestLargeClusterStartsFailsAndRestarts(t *testing.T) {
	testtier.Timed(t)
	c := harness.NewCluster(t, gossip.LargeClusterThreshold+2)
	c.Seeds = 3
	c.Configure("server { listen LISTEN; location = /metrics { metrics; } }")
	startAtOnce(c)
	leader := c.Leader()
	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return n == leader })
	scraped, victim := others[len(others)-1], others[len(others)-2]

	t.Log("a node is killed and restarts")
	victim.Kill()
	awaitExportedProblem(scraped, victim)
	victim.Start()
	awaitAllHealthy(c, victim)

	t.Log("the leader, which collects the problems for the metrics, freezes")
	leader.Freeze()
	awaitExportedProblem(scraped, leader)
	leader.Thaw()
	awaitAllHealthy(c, scraped)

	t.Log("all nodes restart")
	c.ForEachNode((*harness.Node).Kill)
	startAtOnce(c)
	c.ForEachNode((*harness.Node).Kill) // the cleanup would stop them one by one
}
