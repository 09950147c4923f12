package simulation

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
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

// The pods of a StatefulSet enter DNS one by one. Those that have found each other must go on looking for the founder.
func TestNewNodesFindAFounderThatEntersDNSLate(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		c.Start("")
		founder := c.Nodes[0]
		newNodes := []*nodetest.Node{c.AddNode(), c.AddNode()}
		addrs := []string{newNodes[0].Addr.String(), newNodes[1].Addr.String()}
		c.ChangeDNS(func(view *dnstest.Server) { view.SetHost("nodes.test", 1, addrs...) })
		for _, n := range newNodes {
			n.Join = []*nodetest.Node{founder}
			n.WriteFile("weir.conf", strings.Replace(n.Conf(), founder.ClusterAddr().String(), "nodes.test", 1))
			n.Launch()
		}
		time.Sleep(3 * time.Second)
		c.ChangeDNS(func(view *dnstest.Server) { view.SetHost("nodes.test", 1, append(addrs, founder.Addr.String())...) })
		listedAt := time.Now()
		c.AwaitFormed()
		if took := time.Since(listedAt); took > 8*time.Second {
			t.Errorf("the nodes joined %v after DNS had listed the founder", took)
		}
	})
}
