package clustertest

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"testing"

	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
)

// mixedCluster is a cluster whose nodes run one of two versions, with the changes made so far.
type mixedCluster struct {
	*cluster
	oldBinary, newBinary string
	want                 []string
}

// startWith starts a node with the given binary.
func (v *mixedCluster) startWith(n *clusterNode, program string) {
	v.t.Helper()
	v.binary = program
	n.start()
	v.binary = v.newBinary
}

// addServerViaEachNode adds a server through each running node and waits until all nodes have every added server.
func (v *mixedCluster) addServerViaEachNode() {
	v.t.Helper()
	v.awaitFormed()
	for _, n := range v.running() {
		addr := fmt.Sprintf("127.0.0.1:%d", 1+len(v.want))
		if _, err := n.client().AddServer(v.t.Context(), "app", admin.AddServerRequest{Server: addr}); err != nil {
			v.t.Fatalf("through %s: %v", n.name, err)
		}
		v.want = append(v.want, addr)
		r, err := http.Get("http://" + n.addr) // the old version must tolerate the resulting reports
		if err != nil {
			v.t.Fatal(err)
		}
		r.Body.Close()
	}
	slices.Sort(v.want)
	for _, n := range v.running() {
		v.await("all changes on "+n.name, func() error { return n.checkAddedServers(v.t.Context(), "app", v.want) })
	}
}

// makeLeader transfers leadership to n.
func (v *mixedCluster) makeLeader(n *clusterNode) {
	v.t.Helper()
	v.await(n.name+" to be the leader", func() error {
		leader := v.leader()
		if leader == n {
			return nil
		}
		_, err := leader.client().TransferLeadership(v.t.Context())
		return errors.Join(errors.New("another node is the leader"), err)
	})
}

// recover recovers the cluster on leader alone, which turns its log into a snapshot, and has the other nodes receive it
// with the given binaries.
func (v *mixedCluster) recover(leader *clusterNode, programs map[*clusterNode]string) {
	v.t.Helper()
	for n := range programs {
		n.kill()
	}
	v.await("no quorum", func() error {
		s, err := leader.client().Status(v.t.Context())
		if err == nil && s.Cluster.Leader == nil {
			_, err = leader.client().RecoverQuorum(v.t.Context(), control.RecoverRequest{Cluster: s.Cluster.ID})
			return err
		}
		return errors.Join(err, errors.New("there is still a leader"))
	})
	v.addServerViaEachNode()
	for n, program := range programs {
		v.startWith(n, program)
	}
	v.addServerViaEachNode()
}

// TestMixedVersionCluster checks that the current binary and each release work in one cluster as leader, follower, and
// snapshot sender or receiver, and that a node can upgrade and downgrade with its data directory.
func TestMixedVersionCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, release := range []string{firstVersion, secondVersion} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			testMixedVersions(t, buildCommit(t, release))
		})
	}
}

func testMixedVersions(t *testing.T, oldBinary string) {
	c := newCluster(t, 3)
	v := &mixedCluster{cluster: c, oldBinary: oldBinary, newBinary: c.binary}
	c.writeConf("upstream app { zone app 64k; } limit_req_zone $request_method zone=all:32k rate=1000r/s sync; limit_req zone=all;")
	one, two, three := c.nodes[0], c.nodes[1], c.nodes[2]
	v.startWith(one, v.newBinary)
	v.startWith(two, v.oldBinary)
	v.startWith(three, v.oldBinary)
	for _, leader := range []*clusterNode{one, two} {
		v.addServerViaEachNode()
		v.makeLeader(leader)
		v.addServerViaEachNode()
	}
	v.recover(one, map[*clusterNode]string{two: v.oldBinary, three: v.newBinary})
	// ff70aba cannot reopen its own log after receiving a snapshot, unless a later version has removed the gap.
	for _, program := range []string{v.newBinary, v.oldBinary} {
		two.quit()
		v.startWith(two, program)
		v.addServerViaEachNode()
	}
	v.makeLeader(two)
	v.recover(two, map[*clusterNode]string{one: v.newBinary, three: v.oldBinary})

	v.await("all nodes to be voters", func() error {
		s, err := two.client().Status(t.Context())
		if err == nil && s.Cluster.Voters < len(c.nodes) {
			err = fmt.Errorf("%d voters", s.Cluster.Voters)
		}
		return err
	})
	for _, program := range []string{v.newBinary, v.oldBinary} { // upgrade all nodes, then downgrade them
		for _, n := range c.nodes {
			n.quit()
			v.addServerViaEachNode()
			v.startWith(n, program)
			v.addServerViaEachNode()
		}
	}
	for _, n := range c.nodes {
		n.checkNoFormatErrors()
	}
}

// checkNoFormatErrors fails the test if the node has logged that it cannot read a file or a message.
func (n *clusterNode) checkNoFormatErrors() {
	n.cluster.t.Helper()
	for _, line := range regexp.MustCompile(".*(damaged|corrupt|unreadable|malformed|decode|panic).*").FindAllString(n.log(), 3) {
		n.cluster.t.Errorf("%s logged: %s", n.name, line)
	}
}
