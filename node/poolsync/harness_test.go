package poolsync

import (
	"testing"

	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/node/statesync"
)

type testCluster struct {
	*simnode.Cluster
	savedLookups []byte // for the next node, as in an upgrade
}

// simulate runs a test on fake time.
func simulate(t *testing.T, test func(t *testing.T, s *testCluster)) {
	t.Helper()
	simnode.Test(t, func(t *testing.T, s *simnode.Cluster) { test(t, &testCluster{Cluster: s}) })
}

type testNode struct {
	*simnode.Node
	pools  *Service
	syncer *statesync.Syncer
}

// startNode starts a node and waits until it accepts clients or has logged why it does not.
func (s *testCluster) startNode(t *testing.T, i int, conf string) *testNode {
	t.Helper()
	n := s.NewNode(t, i, conf)
	syncer := statesync.New(n.Log)
	n.Prepare(t, syncer)
	pools := New(Options{Balancer: n.Balancer, Resolver: n.Resolver, Log: n.Log, Host: n.Host})
	syncer.Balancer = n.Balancer
	syncer.Pools = pools
	syncer.ReportPortsListen = n.Failover.ReportPortsListen
	syncer.Attach(n.Cluster)
	pools.Attach(n.Cluster, syncer)
	if err := pools.LoadLookupResults(s.savedLookups); err != nil {
		t.Fatal(err)
	}
	n.Start(t, pools.Close)
	pools.SetDNSWatches(n.Balancer.DNSQueries())
	syncer.ApplyConfig(n.Config)
	pools.ApplyConfig(n.Config)
	<-syncer.StartupSync()
	return &testNode{Node: n, pools: pools, syncer: syncer}
}

// startThreeNodes starts nodes 1 to 3 and waits until they have formed a cluster.
func (s *testCluster) startThreeNodes(t *testing.T, http string) map[int]*testNode {
	t.Helper()
	nodes := map[int]*testNode{}
	for i := 1; i <= 3; i++ {
		nodes[i] = s.startNode(t, i, s.Conf(i, 3, http))
	}
	for _, n := range nodes {
		n.AwaitThreeMembers(t)
	}
	return nodes
}
