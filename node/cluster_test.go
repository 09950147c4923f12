package node

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/node/statesync/overlay"
	"github.com/weir-lb/weir/node/transport"
)

// testCluster gives a test's nodes a private loopback network and a directory.
type testCluster struct {
	dir    string
	net    string // 127.x.y.
	secret string
}

func newTestCluster(t *testing.T) *testCluster {
	t.Helper()
	s := &testCluster{dir: t.TempDir(), net: loopback.ReserveSubnet(t)}
	s.secret = filepath.Join(s.dir, "secret")
	if err := os.WriteFile(s.secret, transport.NewSecret().Format(), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

// conf returns the configuration of node i, with http in its http block.
func (s *testCluster) conf(i, expect int, http string) string {
	join := ""
	for other := 1; other <= expect; other++ {
		join += fmt.Sprintf(" %s%d:7946", s.net, other)
	}
	return fmt.Sprintf("pid %[1]s/pid%[2]d; error_log stderr debug; events {}\n"+
		"cluster { name test; node n%[2]d; listen %[3]s%[2]d:7946; join%[4]s; expect %[5]d; data %[1]s/data%[2]d; secret %[6]s; }\n"+
		"http { access_log off; server { listen %[3]s%[2]d:8080; location / { proxy_pass http://app; } } %[7]s }\n",
		s.dir, i, s.net, join, expect, s.secret, http)
}

// testNode is a running node.
type testNode struct {
	*Node
	url      string
	commands chan Command
	ready    chan struct{} // closed by Options.Ready
	ended    chan error
	stderr   *output
}

// startNode starts a node and waits until it accepts clients or has logged why it does not.
func (s *testCluster) startNode(t *testing.T, i int, conf string, options ...func(*Options)) *testNode {
	t.Helper()
	l := s.startNodeAsync(t, i, conf, options...)
	select {
	case <-l.ready:
	case err := <-l.ended:
		t.Fatalf("node %d: %v\n%s", i, err, l.stderr)
	case <-time.After(testTimeout):
		t.Fatalf("node %d does not start:\n%s", i, l.stderr)
	}
	return l
}

func (s *testCluster) startNodeAsync(t *testing.T, i int, conf string, options ...func(*Options)) *testNode {
	t.Helper()
	file := filepath.Join(s.dir, fmt.Sprintf("n%d.conf", i))
	if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	l := &testNode{
		commands: make(chan Command, 1),
		ready:    make(chan struct{}),
		ended:    make(chan error, 1),
		stderr:   &output{},
		url:      fmt.Sprintf("http://%s%d:8080/", s.net, i),
	}
	o := Options{
		ConfigFile: file,
		Prefix:     s.dir,
		ErrorLog:   StderrLogName,
		Version:    "test",
		Stderr:     l.stderr,
		OnReady:    func() error { close(l.ready); return nil },
	}
	for _, set := range options {
		set(&o)
	}
	var err error
	l.Node, err = New(o)
	if err != nil {
		t.Fatal(err)
	}
	go func() { l.ended <- l.Run(l.commands) }()
	t.Cleanup(func() { l.stop(t) })
	return l
}

func (l *testNode) stop(t *testing.T) {
	t.Helper()
	if l.commands == nil {
		return
	}
	close(l.commands)
	l.commands = nil
	select {
	case err := <-l.ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(2 * testTimeout):
		t.Fatalf("does not stop:\n%s", l.stderr)
	}
	if t.Failed() {
		t.Logf("%s", l.stderr)
	}
}

// eventually waits until cond returns true.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(2 * testTimeout); !cond(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("never: %s", what)
		}
	}
}

// get sends a request to the node and returns the result.
func (l *testNode) get(t *testing.T) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, "GET", l.url, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Close = true // closing any httptest.Server closes the idle connections of DefaultTransport, which can fail a response without a body
	response, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return response.Status + " " + response.Header.Get("App")
}

// startBackend starts a backend that returns its name in the App header.
func startBackend(t *testing.T, name string) (addr string) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("App", name) }))
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

// hasJoined reports whether the node is in the node table. A node learns of the leader before that.
func (l *testNode) hasJoined() bool {
	_, known := l.cluster.State().Node(l.cluster.SelfID())
	return known
}

// propose commits a change through the node. The leader accepts changes only from nodes that have joined.
func (l *testNode) propose(t *testing.T, change state.Change) state.Result {
	t.Helper()
	if l.cluster.Config() != nil {
		eventually(t, "the node joins the cluster", l.hasJoined)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()
	result, err := l.cluster.Raft().Propose(ctx, state.Command{Actor: "test", Change: change})
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// appServer returns the change that adds addr to upstream app.
func appServer(addr string) *state.AddServer {
	s := config.ServerLine{Address: addr, ServerParams: config.DefaultServerParams()}
	return &state.AddServer{Target: state.Target{Upstream: "app", ID: overlay.ServerID("app", &s)}, Server: s}
}

// Three nodes form a cluster. A change made on one applies on all, even across a restart.
func TestClusterReplicatesChanges(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	one := startBackend(t, "one")
	two := startBackend(t, "two")
	http := "upstream app { zone app 64k; server " + one + " down; }"
	var nodes []*testNode
	for i := range 3 {
		nodes = append(nodes, s.startNode(t, i+1, s.conf(i+1, 3, http)))
	}
	for _, l := range nodes {
		eventually(t, "a leader", func() bool { id, _ := l.cluster.Raft().Leader(); return id != "" })
		eventually(t, "three members", func() bool { return l.numAlive() == 3 })
	}
	if r := nodes[1].propose(t, appServer(two)); r.Code != state.Accepted {
		t.Fatalf("%+v", r)
	}
	for _, l := range nodes {
		eventually(t, "the new server on "+l.url, func() bool { return l.get(t) == "200 OK two" })
	}

	nodes[2].stop(t)
	for _, l := range nodes[:2] {
		l.stderr.wait(t, `node "n3" is shutting down`)
	}
	added := appServer(one + "0")
	added.Server.Drain = true
	nodes[0].propose(t, added)
	if got := nodes[1].get(t); got != "200 OK two" {
		t.Error(got)
	}

	again := s.startNode(t, 3, s.conf(3, 3, http))
	eventually(t, "the restarted node has the committed state", func() bool {
		return again.cluster.State().Index() >= nodes[0].cluster.State().Index() && again.numAlive() == 3
	})
	eventually(t, "the restarted node obeys it", func() bool { return again.get(t) == "200 OK two" })
}

// A node that returns at a new address, and whose "join" targets are gone, finds the others at their known addresses,
// even if they start later.
func TestRejoinAfterAddressChange(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newTestCluster(t)
	http := "upstream app { zone app 64k; }"
	nodes := s.startThreeNodes(t, http)
	for _, l := range nodes {
		l.stop(t)
	}
	moved := strings.NewReplacer("listen "+s.net+"3:7946", "listen "+s.net+"8:7946",
		"join "+s.net+"1:7946 "+s.net+"2:7946 "+s.net+"3:7946", "join "+s.net+"9:7946")
	back := s.startNode(t, 3, moved.Replace(s.conf(3, 3, http)))
	other := s.startNode(t, 1, s.conf(1, 3, http))
	eventually(t, "they find each other", func() bool { return back.numAlive() == 2 && other.numAlive() == 2 })
	back.propose(t, appServer("127.0.0.1:1"))
}

// A standalone node opens no cluster port. With a data directory, runtime changes survive a restart.
func TestStandaloneNode(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	one := startBackend(t, "one")
	conf := fmt.Sprintf("data %[1]s/data; pid %[1]s/pid; error_log stderr notice; events {} "+
		"http { access_log off; upstream app { zone app 64k; server 127.0.0.1:1 down; }"+
		" server { listen %[2]s1:8080; location / { proxy_pass http://app; } } }", s.dir, s.net)
	for round := range 2 {
		l := s.startNode(t, 1, conf)
		if l.cluster.Link() != nil || l.cluster.Gossip() != nil {
			t.Fatal("a standalone node has a cluster link or gossip")
		}
		if round == 0 {
			l.propose(t, appServer(one))
		}
		if got := l.get(t); got != "200 OK one" {
			t.Errorf("round %d: %s", round, got)
		}
		l.stop(t)
	}
}

// Nodes log when their configurations differ, and when they match again.
func TestConfigDriftIsLogged(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	http := func(weight int) string {
		return fmt.Sprintf("upstream app { zone app 64k; server 127.0.0.1:1 weight=%d; }", weight)
	}
	a := s.startNode(t, 1, s.conf(1, 2, http(1)))
	b := s.startNode(t, 2, s.conf(2, 2, http(2)))
	a.stderr.wait(t, `the configuration of node "n2" differs from this node's: upstream "app"`)
	b.stderr.wait(t, `the configuration of node "n1" differs from this node's: upstream "app"`)
	if got := a.syncer.ConfigDiffs(); len(got) != 1 {
		t.Errorf("%v", got)
	}
	if err := os.WriteFile(b.opts.ConfigFile, []byte(s.conf(2, 2, http(1))), 0o600); err != nil {
		t.Fatal(err)
	}
	b.commands <- Command{Kind: Reload, Cause: "test"}
	a.stderr.wait(t, `node "n2" matches this node's again`)
}

// A node with another secret or cluster name is rejected, and the log says why. A node that has not joined gets no
// data.
func TestUnauthenticatedNodesRejected(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	http := "upstream app { zone app 64k; server 127.0.0.1:1; }"
	host := s.startNode(t, 1, s.conf(1, 1, http))
	eventually(t, "a leader", func() bool { id, _ := host.cluster.Raft().Leader(); return id != "" })

	other := filepath.Join(s.dir, "other")
	if err := os.WriteFile(other, transport.NewSecret().Format(), 0o600); err != nil {
		t.Fatal(err)
	}
	join := fmt.Sprintf("join %s1:7946; expect 2;", s.net)
	thief := s.startNode(t, 2, strings.NewReplacer(s.secret, other, "expect 1;", join).Replace(s.conf(2, 1, http)))
	host.stderr.wait(t, "[warn]")
	host.stderr.wait(t, "cluster secret or cluster name differs")
	foreign := s.startNode(t, 3, strings.NewReplacer("name test", "name bank", "expect 1;", join).Replace(s.conf(3, 1, http)))
	eventually(t, "the guest stays alone", func() bool { return len(foreign.cluster.LinkAddrs()) > 0 })
	for _, l := range []*testNode{host, thief, foreign} {
		if n := l.numAlive(); n != 1 {
			t.Errorf("%s sees %d nodes", l.url, n)
		}
	}

	secret, err := transport.ReadSecret(s.secret)
	if err != nil {
		t.Fatal(err)
	}
	port, err := net.Listen("tcp", s.net+"9:7947")
	if err != nil {
		t.Fatal(err)
	}
	guest, err := transport.Open(transport.Options{
		Listener: port,
		Identity: transport.NewIdentity(),
		Cluster:  "test",
		Secrets:  []*transport.Secret{secret},
		Log:      func(string) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer guest.Close()
	for _, verb := range []string{"find-key", "find-session", "name", "config"} {
		if _, err := guest.Call(t.Context(), s.net+"1:7947", verb, []byte("{}")); err == nil || !strings.Contains(err.Error(), "has not joined") {
			t.Errorf("%s: %v", verb, err)
		}
	}
}

// A node that claims another's name learns why it is rejected, and never becomes a member.
func TestDuplicateNodeNameRejected(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	http := "upstream app { zone app 64k; server 127.0.0.1:1; }"
	host := s.startNode(t, 1, s.conf(1, 1, http))
	eventually(t, "a table of nodes", func() bool { _, known := host.cluster.State().NodeByName("n1"); return known })
	join := fmt.Sprintf("join %s1:7946;", s.net)
	claimer := s.startNode(t, 2, strings.NewReplacer("node n2", "node n1", "expect 1;", join).Replace(s.conf(2, 1, http)))
	claimer.stderr.wait(t, `node name "n1" is already in use`)
	host.stderr.wait(t, `node name "n1" is already in use`)
	if list := host.cluster.Gossip().Members(); len(list) != 1 { // includes dead members
		t.Errorf("%+v", list)
	}
}

// The example cluster configuration loads without diagnostics.
func TestExampleClusterConfig(t *testing.T) {
	t.Parallel()
	file, err := filepath.Abs("../examples/cluster.conf")
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(config.Options{File: file})
	if err != nil {
		t.Fatal(err)
	}
	if len(cfg.Notes)+len(cfg.Warnings) > 0 || cfg.Cluster == nil || cfg.Cluster.Expect != 3 {
		t.Errorf("%v %v %+v", cfg.Notes, cfg.Warnings, cfg.Cluster)
	}
}

// Nodes switch to a new secret and save it for the operator.
func TestSecretRotation(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	http := "upstream app { zone app 64k; server 127.0.0.1:1; }"
	a := s.startNode(t, 1, s.conf(1, 2, http))
	b := s.startNode(t, 2, s.conf(2, 2, http))
	for _, l := range []*testNode{a, b} {
		eventually(t, "two members", func() bool { return l.numAlive() == 2 })
	}
	if r := a.propose(t, &state.CreateKey{Ring: state.ClusterSecretRing, ID: 1, Secret: bytes.Repeat([]byte{7}, 32)}); r.Code != state.Accepted {
		t.Fatalf("%+v", r)
	}
	want, err := transport.SecretFromBytes(bytes.Repeat([]byte{7}, 32))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 2 {
		file := filepath.Join(s.dir, fmt.Sprintf("data%d", i+1), "cluster.secret")
		eventually(t, "the secret in "+file, func() bool {
			text, err := os.ReadFile(file)
			return err == nil && bytes.Equal(text, want.Format())
		})
	}
	b.propose(t, appServer("127.0.0.1:2")) // the nodes can still communicate
}

// numAlive returns how many nodes, including itself, the node sees in gossip.
func (l *testNode) numAlive() int { return 1 + len(l.cluster.OtherAliveNodes()) }

// startBackends starts backends that return their names, at host addresses 11 and up.
func (s *testCluster) startBackends(t *testing.T, names ...string) {
	t.Helper()
	for i, name := range names {
		listener, err := net.Listen("tcp", fmt.Sprintf("%s%d:9000", s.net, 11+i))
		if err != nil {
			t.Fatal(err)
		}
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("App", name) }))
		_ = server.Listener.Close() // the default listener is not needed
		server.Listener = listener
		server.Start()
		t.Cleanup(server.Close)
	}
}
