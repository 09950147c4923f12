package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testtier"
)

// TestCatchUpBeforeServing checks that the first request to a restarted node, and to a new one, is routed by changes
// that were made while it was away.
func TestCatchUpBeforeServing(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newTestCluster(t)
	one := startBackend(t, "one")
	two := startBackend(t, "two")
	http := "upstream app { zone app 64k; server " + one + "; }"
	nodes := s.startThreeNodes(t, http)
	nodes[3].stop(t)
	for i := range 150 { // more than two batches of the log
		backup := appServer(fmt.Sprintf("127.0.0.1:%d", i+1))
		backup.Server.Down = true
		nodes[1].propose(t, backup)
	}
	nodes[1].propose(t, appServer(two))
	last := nodes[1].propose(t, &state.SetAdminState{Target: appServer(one).Target, State: state.AdminStateDown})
	for _, i := range []int{3, 4} {
		var applied uint64
		var n *testNode
		launched := make(chan struct{})
		n = s.startNodeAsync(t, i, s.conf(i, 3, http), func(o *Options) {
			ready := o.OnReady
			o.OnReady = func() error {
				<-launched
				applied = n.cluster.Raft().Status().Applied
				return ready()
			}
		})
		close(launched)
		<-n.ready
		if got := n.get(t); applied < last.Index || got != "200 OK two" {
			t.Errorf("node %d opened its ports at index %d of %d, and responds %q", i, applied, last.Index, got)
		}
	}
}

// TestServeWithoutQuorum checks that a node which reaches too few others does not wait for a leader.
func TestServeWithoutQuorum(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	http := "upstream app { zone app 64k; server " + startBackend(t, "one") + "; }"
	for _, n := range s.startThreeNodes(t, http) {
		n.stop(t)
	}
	n := s.startNode(t, 1, s.conf(1, 3, http))
	if got := n.get(t); got != "200 OK one" || strings.Contains(n.stderr.String(), "cannot catch up") {
		t.Errorf("the node responds %q after:\n%s", got, n.stderr)
	}
}
