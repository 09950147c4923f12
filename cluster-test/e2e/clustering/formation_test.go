package clustering

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
)

// maxFormationTime is how long forming a cluster may take after the last node starts.
const maxFormationTime = 5 * time.Second

// form starts the nodes of a new cluster in order, either sequentially or together, waits for the cluster to form and
// stops them.
func form(c *harness.Cluster, order []int, together bool) (took time.Duration) {
	c.T.Helper()
	for _, n := range c.Nodes {
		if err := os.RemoveAll(n.Path("data")); err != nil {
			c.T.Fatal(err)
		}
	}
	startedAt := time.Now()
	if together {
		c.ForEachNode((*harness.Node).Start)
	} else {
		for _, i := range order {
			startedAt = time.Now()
			c.Nodes[i].Start()
		}
	}
	c.AwaitFormed()
	took = time.Since(startedAt)
	c.ForEachNode((*harness.Node).Kill)
	return took
}

// formRepeatedly forms clusters in every start order and returns the sorted durations.
func formRepeatedly(t *testing.T, times int) (took []time.Duration) {
	t.Helper()
	c := harness.NewCluster(t, 3)
	c.WriteConf("upstream app { server 127.0.0.1:1; }")
	orders := [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}
	for i := range times {
		took = append(took, form(c, orders[i%len(orders)], i%3 == 2))
	}
	slices.Sort(took)
	return took
}

// TestClusterForms checks that three new nodes with the same configuration form exactly one cluster, whether they start
// one by one or together.
func TestClusterForms(t *testing.T) {
	t.Parallel()
	formRepeatedly(t, 3)
}

// TestMeasureClusterForms measures the time that 100 clusters take to form.
func TestMeasureClusterForms(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	took := formRepeatedly(t, 100)
	p99 := took[len(took)*99/100]
	if p99 > maxFormationTime {
		t.Errorf("p99 %v, bound %v", p99, maxFormationTime)
	}
	measured.Record(t, "time for three new nodes to form a cluster, in any start order", len(took),
		fmt.Sprintf("p50 %.1f s, p99 %.1f s", took[len(took)/2].Seconds(), p99.Seconds()))
}
