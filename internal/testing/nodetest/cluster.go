// Package nodetest runs whole nodes, with their real Raft, gossip, balancer and commands, on simulated machines and fake time.
//
//	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
//		c.Start("upstream app { zone app 64k; server " + c.AddBackend("a").Addr + "; }" + nodetest.ProxyToApp)
//		c.Leader().Kill()
//		c.Leader().MustRun("upstream", "add", "app", c.AddBackend("b").Addr)
//		c.AwaitBackends("a b")
//	})
//
// time.Sleep costs only the work that the nodes do meanwhile. A run cannot be replayed exactly, because Go's scheduler is not
// controlled. Signals, upgrades, privilege separation, BGP, and clients that use UDP or IPv6 need processes.
package nodetest

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// The addresses of a cluster.
const (
	Subnet     = "10.77.0.0/24"
	VirtualIP  = "10.77.0.200" // no machine has it
	NameServer = "127.0.0.53"  // on each node; see Node.DNS
	GossipPort = 7946
	RaftPort   = 7947
)

// ProxyToApp is a server block that passes all requests but /ready to the upstream "app".
const ProxyToApp = " server { listen 80; location = /ready { ready; } location / { proxy_pass http://app; } } "

const (
	awaitTimeout    = 2 * time.Minute
	minPollInterval = 10 * time.Millisecond
	maxPollInterval = time.Second
)

// Cluster is a simulated network with nodes, backends and clients.
type Cluster struct {
	T             *testing.T
	Network       *simhost.Network
	ClientMachine *simhost.Machine
	Clients       host.Host // of ClientMachine
	Nodes         []*Node
	Dir           string // it has a directory for each node
	// ClusterLines holds further directives of each node's cluster block.
	ClusterLines string
	// LogLines is how much of each node's log a failed test shows. The default is 20.
	LogLines int

	seeds      []*Node
	dnsChanges []func(*dnstest.Server) // for the nodes that are added later
}

// Run calls test in a testing/synctest bubble, with nodes that have not started. It kills those that still run afterwards.
func Run(t *testing.T, nodes int, test func(c *Cluster)) {
	t.Helper()
	simhost.Test(t, func(t *testing.T) {
		c := &Cluster{T: t, Dir: tempDir(t), Network: simhost.NewNetwork(t, netip.MustParsePrefix(Subnet))}
		c.ClientMachine = c.Network.AddMachine()
		c.Clients = c.ClientMachine.NewProcess().Host()
		c.Must(os.WriteFile(c.SecretFile(), transport.NewSecret().Format(), 0o600))
		for range nodes {
			c.seeds = append(c.seeds, c.AddNode())
		}
		defer c.killAll()
		test(c)
	})
}

// tempDir returns a directory with a short path, for sockets. It is in memory if possible, because the nodes sync their files often.
func tempDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "weir")
	if err != nil {
		dir, err = os.MkdirTemp("", "weir")
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (c *Cluster) killAll() {
	running := c.Running()
	for _, n := range running { // all at once, so that none reacts to the loss of another
		n.current.Load().disconnect()
	}
	for _, n := range running {
		n.Kill()
	}
	for _, n := range c.Nodes {
		n.checkLog()
	}
}

// SecretFile returns the path of the cluster secret.
func (c *Cluster) SecretFile() string { return filepath.Join(c.Dir, "secret") }

// Must ends the test if err is not nil.
func (c *Cluster) Must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// Start starts all nodes with the contents of an http block, and waits until they have formed a cluster.
func (c *Cluster) Start(http string) {
	c.T.Helper()
	for _, n := range c.Nodes {
		n.HTTP = http
		n.WriteConf()
		n.Launch()
	}
	c.AwaitFormed()
}

// Running returns the nodes that run.
func (c *Cluster) Running() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.IsRunning() })
}

// Others returns the running nodes except one.
func (c *Cluster) Others(except *Node) []*Node {
	return slices.DeleteFunc(c.Running(), func(n *Node) bool { return n == except })
}

// Await polls until check succeeds, and ends the test after two minutes.
func (c *Cluster) Await(what string, check func() error) {
	c.T.Helper()
	c.AwaitWithin(awaitTimeout, what, check)
}

// AwaitWithin is like Await, with a limit. It does not depend on the load of the real machine.
func (c *Cluster) AwaitWithin(limit time.Duration, what string, check func() error) {
	c.T.Helper()
	start := time.Now()
	for err := check(); err != nil; err = check() {
		waited := time.Since(start)
		if waited >= limit {
			c.T.Fatalf("waited %v for %s: %v", limit, what, err)
		}
		time.Sleep(min(minPollInterval+waited/2, maxPollInterval, limit-waited))
	}
}

// AwaitOnAll waits until check succeeds for all running nodes.
func (c *Cluster) AwaitOnAll(what string, check func(n *Node) error) {
	c.T.Helper()
	c.Await(what, func() error {
		for _, n := range c.Running() {
			if err := check(n); err != nil {
				return fmt.Errorf("%s: %w", n, err)
			}
		}
		return nil
	})
}

// AwaitFormed waits until each running node has finished its startup, has a leader, and sees exactly the running nodes as members.
func (c *Cluster) AwaitFormed() {
	c.T.Helper()
	c.AwaitOnAll("the nodes to form a cluster", func(n *Node) error {
		if !n.current.Load().isReady.Load() {
			return errors.New("it is starting")
		}
		list, err := n.Client().Members(c.T.Context())
		alive := 0
		hasLeader := false
		for _, m := range list {
			if m.Role != admin.RoleNone && m.Capabilities.Has(capability.Member) { // a founder has a role before it has joined
				alive++
				hasLeader = hasLeader || m.Role == admin.RoleLeader
			}
		}
		if alive != len(c.Running()) || !hasLeader {
			return errors.Join(err, fmt.Errorf("its members are %+v", list))
		}
		return nil
	})
}

// Leader waits until exactly one node leads, and returns it.
func (c *Cluster) Leader() *Node {
	c.T.Helper()
	var leaders []*Node
	c.Await("one leader", func() error {
		leaders = slices.DeleteFunc(c.Running(), func(n *Node) bool {
			status, err := n.Client().Status(c.T.Context())
			return err != nil || status.Cluster == nil || status.Cluster.Role != admin.RoleLeader
		})
		if len(leaders) != 1 {
			return fmt.Errorf("the leaders are %v", leaders)
		}
		return nil
	})
	return leaders[0]
}

// Follower returns a running node that does not lead.
func (c *Cluster) Follower() *Node {
	c.T.Helper()
	return c.Others(c.Leader())[0]
}

// Partition drops the packets between some nodes and the others. Clients and backends still reach all.
func (c *Cluster) Partition(side ...*Node) (repair func()) {
	var repairs []func()
	for _, n := range side {
		for _, other := range c.Nodes {
			if !slices.Contains(side, other) {
				repairs = append(repairs, n.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: other.Machine, Hang: true}))
			}
		}
	}
	return func() {
		for _, repair := range repairs {
			repair()
		}
	}
}
