package statesync

import (
	"slices"
	"sync"
	"testing"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
)

// simulateMissingVersion returns a function that sets whether a node of s fails to load the shared configuration. It must be
// called before the nodes start.
func (s *testCluster) simulateMissingVersion() func(n *testNode, missing bool) {
	var states sync.Map
	s.beforeOpen = func(c *cluster.Cluster) {
		c.SetVersionSource(func() capability.VersionState {
			if missing, _ := states.Load(c); missing == true {
				return capability.VersionMissing
			}
			return capability.VersionCommitted
		})
	}
	return func(n *testNode, missing bool) { states.Store(n.cluster, missing) }
}

func TestImpairedNodeDoesNotResolveForTheCluster(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		setMissing := s.simulateMissingVersion()
		s.startBackends(t, "one", "two")
		nodes, servers := startWithSeparateDNS(t, s, subnet+"11")
		setMissing(nodes[0], true)
		for _, ns := range servers[1:] {
			ns.SetHost("app.example", 1, subnet+"12")
		}
		for _, n := range nodes {
			eventually(t, "the answer of the other nodes", func() bool { return n.get(t) == "200 OK two" })
		}
	})
}

func TestImpairedNodeGivesUpTrafficAndLeadership(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		setMissing := s.simulateMissingVersion()
		s.startBackends(t, "one")
		var nodes []*testNode
		for _, n := range s.startThreeNodes(t, "upstream app { server "+subnet+"11:9000; }") {
			nodes = append(nodes, n)
		}
		isLeader := func(n *testNode) bool { return n.cluster.Store().IsRaftLeader() }
		var impaired *testNode
		eventually(t, "a leader and three capable nodes", func() bool {
			i := slices.IndexFunc(nodes, isLeader)
			impaired = nodes[max(i, 0)]
			return i >= 0 && len(impaired.cluster.NodesWith(capability.All)) == 3
		})

		setMissing(impaired, true)
		if impaired.cluster.Store().IsLeader() || impaired.cluster.RunsCommittedConfig() {
			t.Error("the impaired node acts for the cluster")
		}
		eventually(t, "another leader", func() bool { return !isLeader(impaired) && slices.ContainsFunc(nodes, isLeader) })
		eventually(t, "not ready", func() bool { return impaired.syncer.Balancer.Readiness() == lb.OutOfSync })
		for _, n := range nodes {
			eventually(t, "two nodes that serve", func() bool { return len(n.cluster.NodesWith(capability.ServesClients)) == 2 })
		}

		for _, n := range nodes {
			setMissing(n, true)
		}
		for _, n := range nodes {
			eventually(t, "all nodes serve with a shared fault", func() bool {
				return n.syncer.Balancer.Readiness() == lb.Ready && len(n.cluster.NodesWith(capability.ServesClients)) == 3
			})
		}
	})
}
