package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// newAdminTestCluster returns a testCluster with directory names short enough for socket paths.
func newAdminTestCluster(t *testing.T) *testCluster {
	t.Helper()
	s := newTestCluster(t)
	dir, err := os.MkdirTemp("", "weir")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	s.dir = dir
	return s
}

// client returns a client for a node's control socket.
func (s *testCluster) client(i int) *controltest.Client {
	return controltest.NewClient(control.SocketPath(filepath.Join(s.dir, fmt.Sprintf("data%d", i))))
}

// failureText returns the code and text of a admin.Error, or the text of another error.
func failureText(err error) string {
	var f *admin.Error
	if errors.As(err, &f) {
		return string(f.Code) + ": " + f.Error()
	}
	return fmt.Sprint(err)
}

func TestAdminStandalone(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	conf := fmt.Sprintf(`data %[1]s/data1; pid %[1]s/pid; error_log stderr notice; events {} http { access_log off;
		upstream app { zone app 64k; server 127.0.0.1:1 weight=2; server 127.0.0.1:2 route=b; }
		upstream fixed { server 127.0.0.1:1; } server { listen %[2]s1:8080; location / { proxy_pass http://app; } } }`, s.dir, s.net)
	s.startNode(t, 1, conf)
	c := s.client(1)
	word := func(v string) *string { return &v }
	add := func(upstream string, words ...string) func() (admin.Result, error) {
		return func() (admin.Result, error) {
			p, err := config.ParseParams(words[1:])
			if err != nil {
				return admin.Result{}, err
			}
			return c.AddServer(t.Context(), upstream, servers.AddServerRequest{Server: words[0], Parameters: p})
		}
	}
	set := func(upstream, server string, order *string, words ...string) func() (admin.Result, error) {
		return func() (admin.Result, error) {
			p, err := config.ParseParams(words)
			if err != nil {
				return admin.Result{}, err
			}
			return c.EditServer(t.Context(), upstream, server, servers.ServerEdit{Parameters: p, AdminState: order})
		}
	}
	for _, step := range []struct {
		do   func() (admin.Result, error)
		want string
	}{
		{add("app", "127.0.0.1:3", "backup", "max_fails=0"), "<nil>"},
		{add("app", "127.0.0.1:3"), `Conflict: upstream "app" already has server "127.0.0.1:3"`},
		{add("app", "127.0.0.1:4", "weight=0"), `BadParameter: invalid parameter "weight=0"`},
		{add("app", "127.0.0.1:99999"), `BadParameter: invalid port in upstream "127.0.0.1:99999"`},
		{add("app", "app.example"), `BadParameter: no resolver defined to resolve app.example in upstream "app"`},
		{add("other", "127.0.0.1:3"), `UpstreamNotFound: upstream "other" not found; choose from: app, fixed`},
		{set("app", "127.0.0.1:1", nil, "weight=5", "down"), "<nil>"},
		{set("app", "b", word("up"), "max_conns=7"), "<nil>"},
		{set("app", "127.0.0.1:3", word("drain")), "<nil>"},
		{set("app", "127.0.0.1:3", word("none")), "<nil>"},
		{set("app", "127.0.0.1:3", word("down"), "route=c"), "<nil>"},
		{set("app", "127.0.0.1:3", nil, "resolve"), `BadParameter: parameter "resolve" cannot be changed`},
		{
			set("app", "127.0.0.1:9", nil, "weight=1"),
			`UpstreamServerNotFound: upstream "app" has no server "127.0.0.1:9"; choose from: 127.0.0.1:1, 127.0.0.1:2, 127.0.0.1:3`,
		},
		{func() (admin.Result, error) { return c.RemoveServer(t.Context(), "app", "127.0.0.1:2") }, "<nil>"},
		{func() (admin.Result, error) { return c.RemoveServer(t.Context(), "app", "127.0.0.1:2") },
			`UpstreamServerNotFound: upstream "app" has no server "127.0.0.1:2"; choose from: 127.0.0.1:1, 127.0.0.1:3`},
		{add("app", "127.0.0.7"), "<nil>"},
		{set("app", "127.0.0.7:80", word("down")), "<nil>"},
		{func() (admin.Result, error) { return c.RemoveServer(t.Context(), "app", "127.0.0.7:80") }, "<nil>"},
		{
			func() (admin.Result, error) { return c.TransferLeadership(t.Context()) },
			`NoCluster: this node is not part of a cluster: the configuration has no "cluster" block`,
		},
		{
			func() (admin.Result, error) { return c.Leave(t.Context()) },
			`NoCluster: this node is not part of a cluster: the configuration has no "cluster" block`,
		},
		{func() (admin.Result, error) {
			return c.RecoverQuorum(t.Context(), members.RecoverRequest{Cluster: "c"})
		}, `NoCluster: this node is not part of a cluster: the configuration has no "cluster" block`},
		{func() (admin.Result, error) { return c.RotateKeys(t.Context(), members.RotateKeysRequest{}) }, "<nil>"},
		{func() (admin.Result, error) {
			return c.RotateKeys(t.Context(), members.RotateKeysRequest{Rings: []string{"gossip"}})
		}, `NoCluster: this node is not part of a cluster: the configuration has no "cluster" block`},
	} {
		if _, err := step.do(); failureText(err) != step.want {
			t.Errorf("%s\nwant %s", failureText(err), step.want)
		}
	}
	u, err := c.Upstream(t.Context(), "app")
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, s := range u.Servers {
		line := s.Source + " " + s.Server + " " + strings.Join(s.Args(), " ")
		if s.AdminState != nil {
			line += ", " + s.AdminState.State
		}
		for _, p := range s.Peers {
			line += ": " + p.State
		}
		lines = append(lines, line)
	}
	want := []string{"file 127.0.0.1:1 weight=5 down: down", "added 127.0.0.1:3 max_fails=0 route=c backup, down: down"}
	if !slices.Equal(lines, want) {
		t.Errorf("%q", lines)
	}
}

// A retry with the same request ID gets the original outcome instead of a conflict.
func TestRetriedRequestIsIdempotent(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	s.startNode(t, 1, fmt.Sprintf(`data %[1]s/data1; pid %[1]s/pid; error_log stderr notice; events {} http { access_log off;
		upstream app { zone app 64k; server 127.0.0.1:1; } server { listen %[2]s1:8080; location / { proxy_pass http://app; } } }`, s.dir, s.net))
	c := s.client(1)
	c.RequestID = admin.NewRequestID()
	first, err := c.AddServer(t.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:2"})
	if err != nil {
		t.Fatal(err)
	}
	second, err := c.AddServer(t.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:2"})
	if err != nil || second.Index != first.Index {
		t.Errorf("%+v, %v", second, err)
	}
	if o, err := c.LookupWriteResult(t.Context(), c.RequestID); err != nil || o.Index != first.Index {
		t.Errorf("%+v, %v", o, err)
	}
	c.RequestID = admin.NewRequestID()
	if _, err := c.LookupWriteResult(t.Context(), c.RequestID); !strings.HasPrefix(failureText(err), "NotFound: ") {
		t.Errorf("%v", err)
	}
}

// A change sent to any node applies on all, and a node can be removed. Without a quorum the error names the unreachable
// voters, and a request ID applies a change only once.
func TestAdminCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newAdminTestCluster(t)
	one := startBackend(t, "one")
	two := startBackend(t, "two")
	nodes := map[int]*testNode{}
	for i := 1; i <= 3; i++ {
		group := "upstream app { zone app 64k; server " + one + "; }"
		nodes[i] = s.startNode(t, i, s.conf(i, 3, group)+fmt.Sprintf("\nstream { %s server { listen %s%d:9000; proxy_pass app; } }", group, s.net, i))
	}
	for i := range nodes {
		eventually(t, "a cluster of three", func() bool {
			list, err := s.client(i).Members(t.Context())
			return err == nil && len(list) == 3 &&
				!slices.ContainsFunc(list, func(m members.Member) bool { return !m.Alive || (m.Role != "leader" && m.Role != "voter") })
		})
	}
	if _, err := s.client(1).AddServer(t.Context(), "app", servers.AddServerRequest{Server: two}); err != nil {
		t.Fatal(err)
	}
	drain := "drain"
	down := "down"
	if _, err := s.client(3).AddServer(t.Context(), "stream/app", servers.AddServerRequest{Server: two}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.client(1).EditServer(t.Context(), "stream/app", one, servers.ServerEdit{AdminState: &down}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.client(2).EditServer(t.Context(), "app", one, servers.ServerEdit{AdminState: &drain, Reason: "work"}); err != nil {
		t.Fatal(err)
	}
	for i, l := range nodes {
		eventually(t, "only the added server", func() bool { return l.get(t) == "200 OK two" })
		session := testNode{url: fmt.Sprintf("http://%s%d:9000/", s.net, i)}
		eventually(t, "only the added server of stream", func() bool { return session.get(t) == "200 OK two" })
		c := s.client(i)
		c.LinearizableReads = true
		u, err := c.Upstream(t.Context(), "app")
		if err != nil || len(u.Servers) != 2 || u.Servers[0].AdminState == nil ||
			!strings.HasSuffix(u.Servers[0].AdminState.Actor, " on n2") || u.Servers[0].AdminState.Reason != "work" {
			t.Errorf("node %d: %+v, %v", i, u, err)
		}
	}
	var before monitor.Status
	eventually(t, "a leadership transfer", func() bool { // a slow transfer times out
		var err error
		before, err = s.client(1).Status(t.Context())
		if err != nil || before.Cluster.Voters != 3 {
			t.Fatalf("%+v, %v", before.Cluster, err)
		}
		if before.Cluster.Leader == nil || !before.Cluster.Quorum { // an election may follow a transfer that timed out
			return false
		}
		o, err := s.client(3).TransferLeadership(t.Context())
		return err == nil && o.Leader != before.Cluster.Leader.Name && strings.HasPrefix(o.Leader, "n")
	})
	eventually(t, "another leader", func() bool {
		after, err := s.client(1).Status(t.Context())
		return err == nil && after.Cluster.Leader != nil && after.Cluster.Leader.ID != before.Cluster.Leader.ID
	})
	if _, err := s.client(1).RemoveNode(t.Context(), "n9"); failureText(err) != "NodeNotFound: node \"n9\" not found; choose from: n1, n2, n3" {
		t.Error(err)
	}
	o, err := s.client(2).RotateKeys(t.Context(), members.RotateKeysRequest{Rings: []string{"secret"}})
	if err != nil || o.Index == 0 {
		t.Errorf("%+v, %v", o, err)
	}
	for i := range nodes {
		eventually(t, "another secret", func() bool {
			_, err := os.Stat(filepath.Join(s.dir, fmt.Sprintf("data%d", i), "cluster.secret"))
			return err == nil
		})
	}
	nodes[2].stop(t)
	nodes[3].stop(t)
	now := time.Duration(0)
	c := s.client(1)
	c.LeaderWaitTimeout = &now
	eventually(t, "no quorum", func() bool { // long before gossip detects both failures
		_, err = c.EditServer(t.Context(), "app", two, servers.ServerEdit{AdminState: &down})
		return strings.HasPrefix(failureText(err), "NoQuorum: no quorum: 2 of 3 voters are unreachable (n2, n3)")
	})
	if got := nodes[1].get(t); got != "200 OK two" {
		t.Errorf("without a quorum: %s", got)
	}
	// It may have been added on another node.
	if _, err := c.RemoveServer(t.Context(), "app", "127.0.0.1:9"); !strings.HasPrefix(failureText(err),
		`NoQuorum: no quorum: 2 of 3 voters are unreachable (n2, n3); upstream "app" has no server "127.0.0.1:9" in this node's possibly stale state`) {
		t.Errorf("%s", failureText(err))
	}
	c.LinearizableReads = true
	if _, err := c.Upstreams(t.Context()); failureText(err) != "NoQuorum: no quorum: 2 of 3 voters are unreachable (n2, n3); "+
		"this node's state may be stale; client traffic is still served" {
		t.Errorf("%s", failureText(err))
	}
	c.LinearizableReads = false
	status, err := c.Status(t.Context())
	if err != nil || status.Cluster.Quorum {
		t.Errorf("%+v, %v", status.Cluster, err)
	}
	if _, err := c.RecoverQuorum(t.Context(), members.RecoverRequest{Cluster: "another"}); !strings.HasPrefix(failureText(err), "Conflict: ") {
		t.Error(err)
	}
	if _, err := c.RecoverQuorum(t.Context(), members.RecoverRequest{Cluster: status.Cluster.ID}); err != nil {
		t.Error(err)
	}
	eventually(t, "a quorum of one", func() bool {
		_, err = c.EditServer(t.Context(), "app", two, servers.ServerEdit{AdminState: &down})
		return err == nil
	})
}

// startThreeNodes starts three nodes and waits until each knows all.
func (s *testCluster) startThreeNodes(t *testing.T, http string) map[int]*testNode {
	t.Helper()
	nodes := map[int]*testNode{}
	for i := 1; i <= 3; i++ {
		nodes[i] = s.startNode(t, i, s.conf(i, 3, http))
	}
	for i := range nodes {
		eventually(t, "three nodes in the table", func() bool { return nodes[i].nodeTableSize() == 3 })
	}
	return nodes
}

// nodeTableSize returns the number of nodes in this node's node table.
func (l *testNode) nodeTableSize() (n int) {
	l.cluster.State().EachNode(func(state.NodeID, state.Node) { n++ })
	return n
}

// awaitProblems waits until the health summary of a node has exactly the given problems, each as "SEVERITY ID".
func (s *testCluster) awaitProblems(t *testing.T, i int, want ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("node %d reports the problems %q", i, want), func() bool {
		h, err := s.client(i).Health(t.Context())
		return err == nil && slices.EqualFunc(h.Problems, want, func(p admin.Problem, w string) bool { return string(p.Severity)+" "+p.ID == w })
	})
}

// checkRemoved waits until a node knows that it was removed, and checks how it rejects changes.
func (s *testCluster) checkRemoved(t *testing.T, i int) {
	t.Helper()
	c := s.client(i)
	eventually(t, "the node reports its removal", func() bool {
		status, err := c.Status(t.Context())
		return err == nil && status.RaftStopped == "the cluster rejects this node: it was removed"
	})
	want := fmt.Sprintf(`RejectedByCluster: node "n%d" was removed from the cluster, use another node; `+
		`to rejoin it as a new node, stop it, empty its data directory "%s/data%d" and start it; the change was not accepted`, i, s.dir, i)
	// Use a new server: the node may have learned of others before its removal.
	if _, err := c.AddServer(t.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:3"}); failureText(err) != want {
		t.Errorf("%v\nwant %s", failureText(err), want)
	}
	eventually(t, "the removed node lists only itself", func() bool {
		list, err := c.Members(t.Context())
		return err == nil && len(list) == 1 && list[0].Self && list[0].Name == fmt.Sprint("n", i)
	})
}

// A change acknowledged by one node can be edited on another immediately.
func TestReadYourWritesAcrossNodes(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	s.startThreeNodes(t, "upstream app { zone app 64k; server "+startBackend(t, "one")+"; }")
	for i := range 30 {
		one := s.client(1 + i%3)
		next := s.client(1 + (i+1)%3)
		weight := 5
		other := make(chan error)
		go func() {
			_, err := next.AddServer(t.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:3", Parameters: servers.Parameters{Weight: &weight}})
			other <- err
		}()
		_, err := one.AddServer(t.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:3"})
		if both := fmt.Sprint(err, <-other); !strings.Contains(both, "<nil>") || !strings.Contains(both, `upstream "app" already has server "127.0.0.1:3"`) {
			t.Fatalf("%d: concurrent adds returned %s, want one success and one conflict", i, both)
		}
		if _, err := next.AddServer(t.Context(), "app",
			servers.AddServerRequest{Server: "127.0.0.1:3", Parameters: servers.Parameters{Weight: &weight}}); err == nil ||
			!strings.Contains(err.Error(), "already has") {
			t.Fatalf("%d: adding a duplicate: %v", i, err)
		}
		route := fmt.Sprint("r", i) // changes its ID
		if _, err := one.EditServer(t.Context(), "app", "127.0.0.1:3", servers.ServerEdit{Parameters: servers.Parameters{Route: &route}}); err != nil {
			t.Fatalf("%d: %v", i, err)
		}
		if _, err := next.RemoveServer(t.Context(), "app", "127.0.0.1:3"); err != nil {
			t.Fatalf("%d: %v", i, err)
		}
	}
}

// A node that has left keeps serving and explains why it rejects changes. The remaining nodes still accept them.
func TestLeave(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newAdminTestCluster(t)
	one := startBackend(t, "one")
	two := startBackend(t, "two")
	nodes := s.startThreeNodes(t, "upstream app { zone app 64k; server "+one+"; }")
	if _, err := s.client(3).Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i := 1; i <= 2; i++ {
		eventually(t, "two members", func() bool {
			list, err := s.client(i).Members(t.Context())
			return err == nil && len(list) == 2 && nodes[i].numAlive() == 2
		})
	}
	if _, err := s.client(1).AddServer(t.Context(), "app", servers.AddServerRequest{Server: two}); err != nil {
		t.Fatal(err)
	}
	if got := nodes[3].get(t); got != "200 OK one" {
		t.Errorf("the node that left: %s", got)
	}
	s.checkRemoved(t, 3)
}

// A node removed while offline learns of it on restart, and can rejoin under its name with an empty data directory.
func TestRemovedWhileOffline(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	http := "upstream app { zone app 64k; server " + startBackend(t, "one") + "; }"
	nodes := s.startThreeNodes(t, http)
	stopping := nodes[3].cluster
	stopping.Go("test", func() {
		<-stopping.Context().Done()
		if problems := stopping.NodeProblems(stopping.OtherAliveNodes()); len(problems) > 0 {
			t.Errorf("a stopping node reports its canceled queries as problems of other nodes: %v", problems)
		}
	})
	nodes[3].stop(t)
	if _, err := s.client(1).RemoveNode(t.Context(), "n3"); err != nil {
		t.Fatal(err)
	}
	back := s.startNode(t, 3, s.conf(3, 3, http))
	s.checkRemoved(t, 3)
	s.awaitProblems(t, 3, "critical raft_stopped/n3", "warning ports_closed/n3")
	back.stderr.wait(t, "Raft has stopped on this node: the cluster rejects this node: it was removed; "+
		"serving the last known good state. To rejoin as a new node, ")
	if got := back.get(t); !strings.Contains(got, "connection refused") {
		t.Errorf("the removed node accepts clients: %s", got)
	}
	back.stderr.wait(t, "not accepting clients: the cluster rejects this node: it was removed. To rejoin as a new node, ")
	back.stop(t)
	if err := os.RemoveAll(filepath.Join(s.dir, "data3")); err != nil {
		t.Fatal(err)
	}
	back = s.startNode(t, 3, s.conf(3, 3, http))
	eventually(t, "the node has rejoined", func() bool { return back.numAlive() == 3 && nodes[1].numAlive() == 3 })
	s.awaitProblems(t, 3)
	if _, err := s.client(3).AddServer(t.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:3"}); err != nil {
		t.Error(err)
	}
}

// The only voter of two nodes can leave, and the other becomes leader. The last node cannot leave.
func TestLeaveOneByOne(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newAdminTestCluster(t)
	http := "upstream app { zone app 64k; server " + startBackend(t, "one") + "; }"
	nodes := map[int]*testNode{}
	for i := 1; i <= 2; i++ {
		nodes[i] = s.startNode(t, i, s.conf(i, 2, http))
	}
	for i := range nodes {
		eventually(t, "two nodes that see each other", func() bool { return nodes[i].nodeTableSize() == 2 && nodes[i].numAlive() == 2 })
	}
	leader := 0
	eventually(t, "a single voter that is the leader", func() bool {
		for i := range nodes {
			status := nodes[i].cluster.Raft().Status()
			if status.Role == consensus.RoleLeader && len(status.Voters) == 1 && len(status.NonVoters) == 1 {
				leader = i
			}
		}
		return leader != 0
	})
	if _, err := s.client(leader).Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.checkRemoved(t, leader)
	last := 3 - leader
	if _, err := s.client(last).AddServer(t.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:3"}); err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf(`Conflict: cannot remove node "n%d": it is the only voter and no other node can become leader`, last)
	if _, err := s.client(last).Leave(t.Context()); failureText(err) != want {
		t.Errorf("%s\nwant %s", failureText(err), want)
	}
	if _, err := s.client(last).AddServer(t.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:4"}); err != nil {
		t.Error(err)
	}
}
