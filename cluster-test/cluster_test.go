package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

// cluster is several weir processes, each with its own data directory, in front of Node.js backends. Clients may use
// any node. The nodes run either on loopback or each on its own network.Host.
type cluster struct {
	t            *testing.T
	net          *network.Network // nil on loopback
	hosts        map[string]*network.Host
	clients      *network.Host // the host that clients connect from
	locationConf string        // extra directives for the proxying location
	dir          string        // short, because socket paths are limited to 107 bytes
	binary       string
	secret       string // path of the secret file
	nodes        []*clusterNode
	apps         map[string]string // addresses of the Node.js servers, by name
	logConf      string            // replaces "access_log off;" if set

	clusterLines string // further directives of the cluster block

	// Failure scenarios follow the faults and repairs through these hooks. By default they do nothing.
	beforeRepair func()                                // called before a node is started or plugged in again
	onStart      func(n *clusterNode) (started func()) // started is called once the node accepts clients
	onStop       func(n *clusterNode) (stopped func()) // stopped is called only after a graceful shutdown
}

// newCluster prepares nodes on loopback without starting them.
func newCluster(t *testing.T, nodes int) *cluster {
	t.Helper()
	return newClusterIn(t, nil, nodes)
}

// newClusterIn is like newCluster, in a network that supports fault injection.
func newClusterIn(t *testing.T, net *network.Network, nodes int) *cluster {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	t.Cleanup(func() { checkNoLeakedProcesses(t, dir) })
	ignore := func(*clusterNode) func() { return func() {} }
	c := &cluster{
		t:            t,
		net:          net,
		dir:          dir,
		binary:       buildWeir(t),
		secret:       filepath.Join(dir, "secret"),
		apps:         map[string]string{},
		hosts:        map[string]*network.Host{},
		beforeRepair: func() {},
		onStart:      ignore,
		onStop:       ignore,
	}
	c.clients = c.addHost("clients")
	c.keygen(c.secret)
	for i := range nodes {
		c.nodes = append(c.nodes, c.newNode(i+1))
	}
	return c
}

// checkNoLeakedProcesses fails the test if a process whose command line contains dir is still running.
func checkNoLeakedProcesses(t *testing.T, dir string) {
	t.Helper()
	err := waitFor(context.Background(), func() error {
		commands, err := filepath.Glob("/proc/[0-9]*/cmdline")
		for _, file := range commands {
			if text, gone := os.ReadFile(file); gone == nil && strings.Contains(string(text), dir) {
				return fmt.Errorf("process %s is still running: %q", filepath.Dir(file), text)
			}
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// addHost adds a host to the network. It returns nil on loopback.
func (c *cluster) addHost(name string) *network.Host {
	if c.net == nil {
		return nil
	}
	c.hosts[name] = c.net.Host(name, fmt.Sprint("10.77.0.", len(c.hosts)+1))
	return c.hosts[name]
}

// address returns a listen address on a host, with the given number of consecutive free ports.
func (c *cluster) address(h *network.Host, ports int) string {
	c.t.Helper()
	if h == nil {
		return loopback.FreePortRange(c.t, ports).String()
	}
	return netip.AddrPortFrom(h.Addr, uint16(8000+100*ports)).String() // the host has no other listeners
}

// probe returns an error unless addr accepts client connections.
func (c *cluster) probe(addr string) error {
	conn, err := c.clients.Dial(c.t.Context(), "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err
}

// transport returns an HTTP transport that connects from the clients' host.
func (c *cluster) transport() *http.Transport { return &http.Transport{DialContext: c.clients.Dial} }

// keygen generates a cluster secret.
func (c *cluster) keygen(file string) {
	c.t.Helper()
	if out, err := exec.CommandContext(c.t.Context(), c.binary, "keygen", file).CombinedOutput(); err != nil {
		c.t.Fatalf("weir keygen: %v: %s", err, out)
	}
}

// startApp starts a Node.js backend that keeps sessions in memory.
func (c *cluster) startApp(name string) string {
	c.t.Helper()
	at := c.addHost(name)
	addr := c.address(at, 1)
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		c.t.Fatal(err)
	}
	p, err := process.Start(process.Options{
		Name: name, Program: program.Require(c.t, "node"), Args: []string{filepath.Join(repoRoot, "examples", "app", "server.js")},
		Env: []string{"HOST=" + host, "PORT=" + port, "NAME=" + name}, LogFile: filepath.Join(c.dir, name+".output"), Command: at.Command,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { p.Stop(syscall.SIGKILL, testTimeout) })
	if err := p.AwaitReady(c.t.Context(), testTimeout, func() error { return c.probe(addr) }); err != nil {
		c.t.Fatal(err)
	}
	c.apps[name] = addr
	return addr
}

// writeConf writes every node's configuration with the given upstream blocks.
func (c *cluster) writeConf(upstreams string) {
	for _, n := range c.nodes {
		n.http = upstreams + fmt.Sprintf(" server { listen %s; http2 on; location / { proxy_pass http://app; %s } "+
			"location /wstunnel/ { proxy_pass http://app; proxy_set_header Upgrade websocket; proxy_set_header Connection upgrade; } }", n.addr, c.locationConf) + n.servers
		n.writeConf()
	}
}

// start starts all nodes in quick succession and waits until they form a cluster.
func (c *cluster) start() {
	c.t.Helper()
	for _, n := range c.nodes {
		n.start()
	}
	c.awaitFormed()
}

// startWithApps starts the cluster in front of two Node.js backends with sticky sessions. max_fails is 0, so that
// errors during a node's own network outage do not count against the backends.
func (c *cluster) startWithApps(more string) {
	c.t.Helper()
	c.writeConf(fmt.Sprintf("upstream app { zone app 1m; server %s max_fails=0; server %s max_fails=0; sticky cookie srv_id expires=1h path=/; } %s", c.startApp("one"), c.startApp("two"), more))
	c.start()
}

// awaitFormed waits until all running nodes follow one leader and see each other.
func (c *cluster) awaitFormed() {
	c.t.Helper()
	c.await("all running nodes to form one cluster", c.checkFormed)
}

// checkFormed returns an error unless the running nodes form one cluster.
func (c *cluster) checkFormed() error {
	ids, leaders := map[string]bool{}, map[string]bool{}
	for _, n := range c.running() {
		s, err := n.client().Status(c.t.Context())
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", n.name, err)
		case s.Cluster == nil || !s.Cluster.Quorum || s.Cluster.Leader == nil:
			return fmt.Errorf("%s knows no leader: %+v", n.name, s.Cluster)
		}
		ids[s.Cluster.ID], leaders[s.Cluster.Leader.ID] = true, true
		members, err := n.client().Members(c.t.Context())
		if err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
		alive := 0
		for _, m := range members {
			if m.Alive && m.Role != "none" {
				alive++
			}
		}
		if alive != len(c.running()) {
			return fmt.Errorf("%s sees %d nodes: %+v", n.name, alive, members)
		}
	}
	if len(ids) != 1 || len(leaders) != 1 {
		return fmt.Errorf("%d clusters, %d leaders", len(ids), len(leaders))
	}
	return nil
}

// running returns the nodes that were started and not stopped since.
func (c *cluster) running() (list []*clusterNode) {
	for _, n := range c.nodes {
		if n.running.Load() {
			list = append(list, n)
		}
	}
	return list
}

// leader waits for a leader and returns it.
func (c *cluster) leader() *clusterNode {
	c.t.Helper()
	var leader *clusterNode
	c.await("a leader", func() error {
		for _, n := range c.running() {
			if s, err := n.client().Status(c.t.Context()); err == nil && s.Cluster.Role == "leader" {
				leader = n
				return nil
			}
		}
		return errors.New("no node is the leader")
	})
	return leader
}

// await polls until check succeeds, and fails the test on timeout.
func (c *cluster) await(what string, check func() error) {
	c.t.Helper()
	if err := waitFor(c.t.Context(), check); err != nil {
		c.dumpLogs()
		c.t.Fatalf("timed out waiting for %s: %v", what, err)
	}
}

// dumpLogs logs the end of each node's error log.
func (c *cluster) dumpLogs() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.t.Logf("%s:%s", n.name, process.LastLines(n.path("error.log"), 30))
	}
}

// dumpStacks aborts every node and logs its consensus goroutine stacks.
func (c *cluster) dumpStacks() {
	for _, n := range c.running() {
		n.Stop(syscall.SIGABRT, testTimeout)
		text, err := os.ReadFile(n.path("output"))
		fmt.Printf("%s, %v:\n", n.name, err)
		for stack := range strings.SplitSeq(string(text), "\n\n") {
			if strings.Contains(stack, "hashicorp/raft") || strings.Contains(stack, "/consensus.") {
				fmt.Println(stack + "\n")
			}
		}
	}
}

// waitFor polls until check succeeds. On timeout it returns the last error.
func waitFor(ctx context.Context, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-tick.C:
		}
	}
}

// awaitBackends waits until exactly the given backends serve clients without cookies, on every node.
func (c *cluster) awaitBackends(want string) {
	c.t.Helper()
	for _, n := range c.running() {
		n.awaitBackends(want)
	}
}

// newNode prepares a node without starting it.
func (c *cluster) newNode(number int) *clusterNode {
	name := fmt.Sprint("n", number)
	host := c.addHost(name)
	n := &clusterNode{cluster: c, name: name, host: host, addr: c.address(host, 1), listen: c.address(host, 2), secret: c.secret, clusterName: "shop"}
	if err := os.MkdirAll(n.path(""), 0o700); err != nil {
		c.t.Fatal(err)
	}
	return n
}

// joinAddrs returns the nodes' addresses for the join directive.
func (c *cluster) joinAddrs() string {
	var list []string
	for _, n := range c.nodes {
		list = append(list, n.listen)
	}
	return strings.Join(list, " ")
}

// cpuWait returns the total run queue wait of the running nodes and of this process, which hosts the clients and some
// backends.
func (c *cluster) cpuWait() time.Duration {
	pids := []int{os.Getpid()}
	for _, n := range c.running() {
		pids = append(pids, n.PID())
	}
	return measured.RunqueueWait(pids...)
}

// settle gives the nodes one second without CPU contention to sync. On a busy machine it retries for several more
// seconds.
func (c *cluster) settle() {
	const maxWait = 500 * time.Millisecond // total for all nodes
	for range 10 {
		before := c.cpuWait()
		<-time.After(time.Second)
		if c.cpuWait()-before < maxWait {
			return
		}
	}
}

// forEachNode calls do for all nodes concurrently.
func (c *cluster) forEachNode(do func(n *clusterNode)) {
	var all sync.WaitGroup
	for _, n := range c.nodes {
		all.Go(func() { do(n) })
	}
	all.Wait()
}
