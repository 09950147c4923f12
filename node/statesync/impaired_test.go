package statesync

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/capability"
)

func TestImpairedNodeGivesUpTrafficAndLeadership(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		setMissing := s.SimulateMissingVersion()
		s.StartBackends(t, "one")
		var nodes []*testNode
		for _, n := range s.startThreeNodes(t, "upstream app { server "+simnode.Subnet+"11:9000; }") {
			nodes = append(nodes, n)
		}
		isLeader := func(n *testNode) bool { return n.Cluster.Store().IsRaftLeader() }
		var impaired *testNode
		simnode.Eventually(t, "a leader and three capable nodes", func() bool {
			i := slices.IndexFunc(nodes, isLeader)
			impaired = nodes[max(i, 0)]
			return i >= 0 && len(impaired.Cluster.NodesWith(capability.All)) == 3
		})

		setMissing(impaired.Node, true)
		if impaired.Cluster.Store().IsLeader() || impaired.Cluster.RunsCommittedConfig() {
			t.Error("the impaired node acts for the cluster")
		}
		simnode.Eventually(t, "another leader", func() bool { return !isLeader(impaired) && slices.ContainsFunc(nodes, isLeader) })
		simnode.Eventually(t, "not ready", func() bool { return impaired.Balancer.Readiness() == lb.OutOfSync })
		for _, n := range nodes {
			simnode.Eventually(t, "two nodes that serve", func() bool { return len(n.Cluster.NodesWith(capability.ServesClients)) == 2 })
		}

		for _, n := range nodes {
			setMissing(n.Node, true)
		}
		for _, n := range nodes {
			simnode.Eventually(t, "all nodes serve with a shared fault", func() bool {
				return n.Balancer.Readiness() == lb.Ready && len(n.Cluster.NodesWith(capability.ServesClients)) == 3
			})
		}
	})
}
