package statesync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

const testTimeout = 30 * time.Second

const (
	subnet      = "10.0.0."
	numMachines = 12 // nodes have the host numbers from 1, and backends those from 11
)

// testCluster gives a test's nodes simulated machines and a directory.
type testCluster struct {
	dir      string
	secret   string
	network  *simhost.Network
	machines map[int]*simhost.Machine // by host number

	beforeOpen   func(*cluster.Cluster) // may replace RPC handlers
	savedLookups []byte                 // for the next node, as in an upgrade
}

// simulate runs a test on fake time.
func simulate(t *testing.T, test func(t *testing.T, s *testCluster)) {
	t.Helper()
	simhost.Test(t, func(t *testing.T) {
		s := &testCluster{dir: t.TempDir(), network: simhost.NewNetwork(t, netip.MustParsePrefix(subnet+"0/24"))}
		s.machines = map[int]*simhost.Machine{1: s.network.Gateway}
		for i := 2; i <= numMachines; i++ {
			s.machines[i] = s.network.AddMachine()
		}
		s.secret = filepath.Join(s.dir, "secret")
		if err := os.WriteFile(s.secret, transport.NewSecret().Format(), 0o600); err != nil {
			t.Fatal(err)
		}
		test(t, s)
	})
}

// listenTCP opens a port of a machine until the test ends.
func listenTCP(t *testing.T, m *simhost.Machine, port uint16) net.Listener {
	t.Helper()
	listener, err := m.NewProcess().Listen("tcp", netip.AddrPortFrom(m.Addr, port).String())
	if err != nil {
		t.Fatal(err)
	}
	return listener
}

// serveHTTP serves port 9000 of a machine until the test ends, and returns its URL.
func serveHTTP(t *testing.T, m *simhost.Machine, handler http.Handler) string {
	t.Helper()
	listener := listenTCP(t, m, 9000)
	go http.Serve(listener, handler)
	return "http://" + listener.Addr().String()
}

// conf returns the configuration of node i, with http in its http block.
func (s *testCluster) conf(i, expect int, http string) string {
	join := ""
	for other := 1; other <= expect; other++ {
		join += fmt.Sprintf(" %s%d:7946", subnet, other)
	}
	return fmt.Sprintf("pid %[1]s/pid%[2]d; error_log stderr debug; events {}\n"+
		"cluster { name test; node n%[2]d; listen %[3]s%[2]d:7946; join%[4]s; expect %[5]d; data %[1]s/data%[2]d; secret %[6]s; }\n"+
		"http { access_log off; server { listen %[3]s%[2]d:8080; location / { proxy_pass http://app; } } %[7]s }\n",
		s.dir, i, subnet, join, expect, s.secret, http)
}

// testNode is a balancer, its Syncer and its cluster, wired as package node does.
type testNode struct {
	cluster *cluster.Cluster
	syncer  *Syncer
	index   int
	conf    string
	url     string
	client  *http.Transport
	stderr  *output
	stop    func()
}

// startNode starts a node and waits until it accepts clients or has logged why it does not.
func (s *testCluster) startNode(t *testing.T, i int, conf string, options ...func(*cluster.Options)) *testNode {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg := parseAt(t, filepath.Join(s.dir, "weir.conf"), conf)
	n := &testNode{index: i, conf: conf, url: fmt.Sprintf("http://%s%d:8080/", subnet, i), stderr: &output{}}
	log := errorlog.NewFuncLogger(errorlog.Info, func(_ errorlog.Level, _ uint64, message string) { fmt.Fprintln(n.stderr, message) })
	h := s.machines[i].NewProcess().Host()
	n.client = host.NewHTTPTransport(h.Dial)
	resolver := discovery.New()
	resolver.SetHost(h)
	f := New(resolver, log)
	f.ServiceRegistries.Host = h
	balancer := lb.Options{Logs: errorlog.NewOutputSet(errorlog.Options{Stderr: n.stderr}), Log: log, Resolver: resolver, Host: h}
	if cfg.Cluster != nil {
		balancer.ClusterSync = f
	}
	resources, err := cluster.OpenStartupResources(h, cfg, transport.FileOwner{UID: -1, GID: -1}, func(run func() error) error { return run() })
	check(err)
	f.Balancer, err = lb.New(balancer)
	check(err)
	prepared, err := f.Balancer.Prepare(cfg)
	check(err)
	o := cluster.Options{Version: "test", StartupResources: resources, Observer: f, Log: log}
	for _, set := range options {
		set(&o)
	}
	n.cluster = cluster.New(o)
	n.syncer = f
	f.Attach(n.cluster)
	check(f.LoadLookupResults(s.savedLookups))
	if s.beforeOpen != nil {
		s.beforeOpen(n.cluster)
	}
	check(n.cluster.Open())
	n.stop = sync.OnceFunc(func() {
		err := n.cluster.Close()
		f.Close()
		if err := errors.Join(err, f.Balancer.Close(), resources.Close()); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("node %d:\n%s", i, n.stderr)
		}
	})
	t.Cleanup(n.stop)
	prepared.Start()
	f.SetDNSWatches(f.Balancer.DNSQueries())
	f.ApplyConfig(cfg)
	<-f.StartupSync()
	return n
}

// startThreeNodes starts nodes 1 to 3 and waits until they have formed a cluster.
func (s *testCluster) startThreeNodes(t *testing.T, http string) map[int]*testNode {
	t.Helper()
	nodes := map[int]*testNode{}
	for i := 1; i <= 3; i++ {
		nodes[i] = s.startNode(t, i, s.conf(i, 3, http))
	}
	for _, n := range nodes {
		eventually(t, "three members", func() bool {
			return n.numAlive() == 3 && n.cluster.NumKnownNodes() == 3
		})
	}
	return nodes
}

// numAlive returns how many nodes, including itself, the node sees in gossip.
func (l *testNode) numAlive() int { return 1 + len(l.cluster.OtherAliveNodes()) }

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
	response, err := l.client.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return response.Status + " " + response.Header.Get("App")
}

// output captures stderr and lets tests wait for text.
type output struct {
	mu      sync.Mutex
	text    bytes.Buffer
	changed chan struct{}
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text.Write(p)
	if o.changed != nil {
		close(o.changed)
		o.changed = nil
	}
	return len(p), nil
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// wait returns when want has been written.
func (o *output) wait(t *testing.T, want string) {
	t.Helper()
	deadline := time.After(testTimeout)
	for {
		o.mu.Lock()
		if strings.Contains(o.text.String(), want) {
			o.mu.Unlock()
			return
		}
		if o.changed == nil {
			o.changed = make(chan struct{})
		}
		changed := o.changed
		o.mu.Unlock()
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("%q was not written:\n%s", want, o)
		}
	}
}

// testState applies changes to a state.State without a Raft log.
type testState struct{ state *state.State }

func (a *testState) mustApply(t *testing.T, c state.Change) {
	t.Helper()
	var r state.Result
	index := a.state.Index() + 1
	a.state, r = a.state.Apply(state.Command{Change: c}, index, time.Unix(int64(index), 0))
	if r.Code != state.Accepted {
		t.Fatalf("apply %+v: %+v", c, r)
	}
}
