package simnode

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/failover/steering"
	"github.com/weir-lb/weir/node/failover/vip"
	"github.com/weir-lb/weir/node/transport"
)

// Node is a balancer and its cluster. A test calls NewNode, Prepare and Start, and connects its components between these steps, as package
// node does.
type Node struct {
	Index    int
	Conf     string
	Config   *config.Config // as parsed by NewNode
	URL      string
	Host     host.Host
	Resolver *discovery.Resolver
	Log      *errorlog.Logger
	Stderr   *Output

	Balancer *lb.Balancer      // set by Prepare
	Cluster  *cluster.Cluster  // set by Prepare
	Failover *failover.Service // set by Prepare
	Stop     func()            // set by Start

	parent    *Cluster
	client    *http.Transport
	resources *cluster.StartupResources
	prepared  *lb.PreparedConfig
}

// Syncer receives the events of both the balancer and the cluster.
type Syncer interface {
	lb.ClusterSync
	cluster.Observer
}

// NewNode returns a node on machine i.
func (s *Cluster) NewNode(t *testing.T, i int, conf string) *Node {
	t.Helper()
	n := &Node{
		Index:    i,
		Conf:     conf,
		Config:   ParseAt(t, filepath.Join(s.Dir, "weir.conf"), conf),
		URL:      fmt.Sprintf("http://%s%d:8080/", Subnet, i),
		Host:     s.Machines[i].NewProcess().Host(),
		Resolver: discovery.New(),
		Stderr:   &Output{},
		parent:   s,
	}
	n.Log = errorlog.NewFuncLogger(errorlog.Info, func(_ errorlog.Level, _ uint64, message string) { fmt.Fprintln(n.Stderr, message) })
	n.client = host.NewHTTPTransport(n.Host.Dial)
	n.Resolver.SetHost(n.Host)
	return n
}

// Prepare creates the balancer, the cluster and its failover, and compiles the configuration.
func (n *Node) Prepare(t *testing.T, syncer Syncer, options ...func(*cluster.Options)) {
	t.Helper()
	balancer := lb.Options{Logs: errorlog.NewOutputSet(errorlog.Options{Stderr: n.Stderr}), Log: n.Log, Resolver: n.Resolver, Host: n.Host}
	if n.Config.Cluster != nil {
		balancer.ClusterSync = syncer
	}
	var err error
	owner := transport.FileOwner{UID: -1, GID: -1}
	n.resources, err = cluster.OpenStartupResources(n.Host, n.Config, owner, func(run func() error) error { return run() }, vip.LeasedAddrs)
	check(t, err)
	n.Balancer, err = lb.New(balancer)
	check(t, err)
	n.prepared, err = n.Balancer.Prepare(n.Config)
	check(t, err)
	o := cluster.Options{Version: "test", StartupResources: n.resources, Observer: syncer, Log: n.Log}
	for _, set := range options {
		set(&o)
	}
	n.Cluster = cluster.New(o)
	env := &admin.Env{Cluster: n.Cluster, Log: n.Log, Host: n.Host, Files: n.Cluster.Files()}
	n.Failover = failover.New(env, failover.Options{Cluster: n.Cluster, Balancer: n.Balancer, Steering: steering.Options{Config: n.Config}})
	n.Cluster.SetFailover(n.Failover)
}

// Start opens the cluster and activates the configuration. Stop calls onStop between closing the cluster and the balancer.
func (n *Node) Start(t *testing.T, onStop func()) {
	t.Helper()
	if n.parent.BeforeOpen != nil {
		n.parent.BeforeOpen(n.Cluster)
	}
	check(t, n.Cluster.Open())
	n.Stop = sync.OnceFunc(func() {
		err := n.Cluster.Close()
		onStop()
		if err := errors.Join(err, n.Balancer.Close(), n.resources.Close()); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("node %d:\n%s", n.Index, n.Stderr)
		}
	})
	t.Cleanup(n.Stop)
	n.prepared.Start()
	n.Failover.StartProbing()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// AwaitThreeMembers waits until the node sees three nodes, both in gossip and in the replicated state.
func (n *Node) AwaitThreeMembers(t *testing.T) {
	t.Helper()
	Eventually(t, "three members", func() bool { return n.NumAlive() == 3 && n.Cluster.NumKnownNodes() == 3 })
}

// NumAlive returns how many nodes, including itself, the node sees in gossip.
func (n *Node) NumAlive() int { return 1 + len(n.Cluster.OtherAliveNodes()) }

// Get sends a request to the node and returns the result.
func (n *Node) Get(t *testing.T) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, "GET", n.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := n.client.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return response.Status + " " + response.Header.Get("App")
}
