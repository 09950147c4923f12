package clustering

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
)

// addServerViaEachNode adds a server through each running node and waits until all nodes have every added server.
func addServerViaEachNode(v *harness.MixedCluster) {
	v.T.Helper()
	v.AwaitFormed()
	for _, n := range v.Running() {
		addr := fmt.Sprintf("127.0.0.1:%d", 1+len(v.Want))
		if _, err := n.Client().AddServer(v.T.Context(), "app", servers.AddServerRequest{Server: addr}); err != nil {
			v.T.Fatalf("through %s: %v", n.Name, err)
		}
		v.Want = append(v.Want, addr)
		r, err := http.Get("http://" + n.Addr) // the old version must tolerate the resulting reports
		if err != nil {
			v.T.Fatal(err)
		}
		r.Body.Close()
	}
	slices.Sort(v.Want)
	for _, n := range v.Running() {
		v.Await("all changes on "+n.Name, func() error { return n.CheckAddedServers(v.T.Context(), "app", v.Want) })
	}
}

func awaitAllVoters(v *harness.MixedCluster, leader *harness.Node) {
	v.T.Helper()
	v.Await("all nodes to be voters", func() error {
		s, err := leader.Client().Status(v.T.Context())
		if err == nil && s.Cluster.Voters < len(v.Nodes) {
			err = fmt.Errorf("%d voters", s.Cluster.Voters)
		}
		return err
	})
}

// recover recovers the cluster on leader alone, which turns its log into a snapshot, and has the other nodes receive it
// with the given binaries.
func recover(v *harness.MixedCluster, leader *harness.Node, programs map[*harness.Node]string) {
	v.T.Helper()
	awaitAllVoters(v, leader) // after an earlier recovery, the leader may be the only one, and would keep its quorum
	for n := range programs {
		n.Kill()
	}
	v.Await("no quorum", func() error {
		s, err := leader.Client().Status(v.T.Context())
		if err == nil && s.Cluster.Leader == nil {
			_, err = leader.Client().RecoverQuorum(v.T.Context(), members.RecoverRequest{Cluster: s.Cluster.ID})
			return err
		}
		return errors.Join(err, errors.New("there is still a leader"))
	})
	addServerViaEachNode(v)
	for n, program := range programs {
		v.StartWith(n, program)
	}
	addServerViaEachNode(v)
}

// TestMixedVersionCluster checks that the current binary and the last release work in one cluster as leader, follower, and
// snapshot sender or receiver, and that a node can upgrade and downgrade with its data directory.
func TestMixedVersionCluster(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	v := harness.NewMixedCluster(c)
	c.WriteConf("upstream app { zone app 64k; } limit_req_zone $request_method zone=all:32k rate=1000r/s sync; limit_req zone=all;")
	one := c.Nodes[0]
	two := c.Nodes[1]
	three := c.Nodes[2]
	v.StartWith(one, v.NewBinary)
	v.StartWith(two, v.OldBinary)
	v.StartWith(three, v.OldBinary)
	for _, leader := range []*harness.Node{one, two} {
		addServerViaEachNode(v)
		v.MakeLeader(leader)
		addServerViaEachNode(v)
	}
	recover(v, one, map[*harness.Node]string{two: v.OldBinary, three: v.NewBinary})
	for _, program := range []string{v.NewBinary, v.OldBinary} { // each opens a log that begins with a received snapshot
		two.Quit()
		v.StartWith(two, program)
		addServerViaEachNode(v)
	}
	v.MakeLeader(two)
	recover(v, two, map[*harness.Node]string{one: v.NewBinary, three: v.OldBinary})

	awaitAllVoters(v, two)
	for _, program := range []string{v.NewBinary, v.OldBinary} { // upgrade all nodes, then downgrade them
		for _, n := range c.Nodes {
			n.Quit()
			addServerViaEachNode(v)
			v.StartWith(n, program)
			addServerViaEachNode(v)
		}
	}
	for _, n := range c.Nodes {
		n.CheckNoFormatErrors()
	}
}
