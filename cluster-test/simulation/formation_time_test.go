package simulation

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testtier"
)

func TestClusterFormsInTime(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const limit = 5 * time.Second // from the start of the last node
	orders := [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}
	var late []time.Duration
	for trial, order := range orders {
		nodetest.Run(t, 3, func(c *nodetest.Cluster) {
			startsTogether := trial%3 == 2
			var lastStart time.Time
			for _, i := range order {
				n := c.Nodes[i]
				lastStart = time.Now()
				n.WriteConf()
				n.Launch()
				if !startsTogether {
					n.AwaitStartup()
				}
			}
			c.AwaitFormed()
			if took := time.Since(lastStart); took > limit {
				late = append(late, took)
			}
		})
	}
	if len(late) > 1 { // elections are random, and have no upper bound
		t.Errorf("%d of %d clusters took more than %v to form: %v", len(late), len(orders), limit, late)
	}
}
