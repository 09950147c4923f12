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

	"github.com/weir-lb/weir/cluster-test/loopback"
	"github.com/weir-lb/weir/cluster-test/measured"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/cluster-test/process"
	"github.com/weir-lb/weir/cluster-test/program"
)

// cluster is weir on several nodes, each a process with a data folder of its own, in front of Node.js servers. Its
// clients go to any node. All stand on loopback, or each on a host of its own.
type cluster struct {
	t       *testing.T
	net     *network.Network // nil: loopback
	hosts   map[string]*network.Host
	clients *network.Host // where the clients are
	proxied string        // what else stands in the location before the servers
	dir     string        // short, since the path of a socket has 107 bytes
	program string
	secret  string // the file
	nodes   []*clusterNode
	apps    map[string]string // addresses of the Node.js servers, by name
	model   *model            // nil unless a failure scenario runs

	clusterLines string // further directives of the cluster block
}

// newCluster prepares as many nodes on loopback, and starts none.
func newCluster(t *testing.T, nodes int) *cluster {
	t.Helper()
	return newClusterIn(t, nil, nodes)
}

// newClusterIn is newCluster in a network, whose cables can be cut.
func newClusterIn(t *testing.T, net *network.Network, nodes int) *cluster {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	t.Cleanup(func() { nobodyLeft(t, dir) })
	c := &cluster{t: t, net: net, dir: dir, program: buildWeir(t), secret: filepath.Join(dir, "secret"), apps: map[string]string{}, hosts: map[string]*network.Host{}}
	c.clients = c.host("clients")
	c.keygen(c.secret)
	for i := range nodes {
		c.nodes = append(c.nodes, c.node(i+1))
	}
	return c
}

// nobodyLeft fails the test if a process stays whose command names a folder.
func nobodyLeft(t *testing.T, dir string) {
	t.Helper()
	err := waitFor(context.Background(), func() error {
		commands, err := filepath.Glob("/proc/[0-9]*/cmdline")
		for _, file := range commands {
			if text, gone := os.ReadFile(file); gone == nil && strings.Contains(string(text), dir) {
				return fmt.Errorf("%s is left: %q", filepath.Dir(file), text)
			}
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// host adds a host to the network; on loopback there is none.
func (c *cluster) host(name string) *network.Host {
	if c.net == nil {
		return nil
	}
	c.hosts[name] = c.net.Host(name, fmt.Sprint("10.77.0.", len(c.hosts)+1))
	return c.hosts[name]
}

// address returns one to listen on at a host, with as many ports in a row.
func (c *cluster) address(h *network.Host, ports int) string {
	c.t.Helper()
	if h == nil {
		return loopback.FreeRun(c.t, ports).String()
	}
	return netip.AddrPortFrom(h.Addr, uint16(8000+100*ports)).String() // nobody else is there
}

// answers tells, by an error, that clients are not let in at an address.
func (c *cluster) answers(addr string) error {
	conn, err := c.clients.Dial(c.t.Context(), "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err
}

// transport carries requests of clients.
func (c *cluster) transport() *http.Transport { return &http.Transport{DialContext: c.clients.Dial} }

// keygen makes the secret of a cluster.
func (c *cluster) keygen(file string) {
	c.t.Helper()
	if out, err := exec.CommandContext(c.t.Context(), c.program, "keygen", file).CombinedOutput(); err != nil {
		c.t.Fatalf("weir keygen: %v: %s", err, out)
	}
}

// app starts a Node.js server that keeps logins in its memory.
func (c *cluster) app(name string) string {
	c.t.Helper()
	at := c.host(name)
	addr := c.address(at, 1)
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		c.t.Fatal(err)
	}
	p, err := process.Start(process.Options{
		Name: name, Program: program.Need(c.t, "node"), Args: []string{filepath.Join(top, "examples", "app", "server.js")},
		Env: []string{"HOST=" + host, "PORT=" + port, "NAME=" + name}, Log: filepath.Join(c.dir, name+".output"), Command: at.Command,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { p.Stop(syscall.SIGKILL, limit) })
	if err := p.Await(c.t.Context(), limit, func() error { return c.answers(addr) }); err != nil {
		c.t.Fatal(err)
	}
	c.apps[name] = addr
	return addr
}

// write gives every node its configuration: the same upstreams, whose lines are given.
func (c *cluster) write(upstreams string) {
	for _, n := range c.nodes {
		n.http = upstreams + fmt.Sprintf(" server { listen %s; http2 on; location / { proxy_pass http://app; %s } "+
			"location /wstunnel/ { proxy_pass http://app; proxy_set_header Upgrade websocket; proxy_set_header Connection upgrade; } }", n.addr, c.proxied) + n.servers
		n.write()
	}
}

// start starts all nodes, one after the other without waiting, and waits until they have formed a cluster.
func (c *cluster) start() {
	c.t.Helper()
	for _, n := range c.nodes {
		n.start()
	}
	c.awaitFormed()
}

// startApps is start in front of two Node.js servers with sticky clients. Servers do not fail there: what a node meets that has
// no cable for a while is not to count against them when it has one again.
func (c *cluster) startApps(more string) {
	c.t.Helper()
	c.write(fmt.Sprintf("upstream app { zone app 1m; server %s max_fails=0; server %s max_fails=0; sticky cookie srv_id expires=1h path=/; } %s", c.app("one"), c.app("two"), more))
	c.start()
}

// awaitFormed waits until every node that runs follows one leader, and sees all that run.
func (c *cluster) awaitFormed() {
	c.t.Helper()
	c.await("one cluster of all nodes that run", c.formed)
}

// formed tells, by an error, that the nodes that run are not one cluster.
func (c *cluster) formed() error {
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
			if m.Alive && m.Part != "none" {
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

// running are the nodes that were started and not killed since.
func (c *cluster) running() (list []*clusterNode) {
	for _, n := range c.nodes {
		if n.runs.Load() {
			list = append(list, n)
		}
	}
	return list
}

// leader returns the node that leads.
func (c *cluster) leader() *clusterNode {
	c.t.Helper()
	var leader *clusterNode
	c.await("a leader", func() error {
		for _, n := range c.running() {
			if s, err := n.client().Status(c.t.Context()); err == nil && s.Cluster.Part == "leader" {
				leader = n
				return nil
			}
		}
		return errors.New("nobody leads")
	})
	return leader
}

// await waits until what is wanted holds.
func (c *cluster) await(what string, ask func() error) {
	c.t.Helper()
	if err := waitFor(c.t.Context(), ask); err != nil {
		c.tellLogs()
		c.t.Fatalf("never: %s: %v", what, err)
	}
}

// tellLogs adds the last that each node has logged to what the test says.
func (c *cluster) tellLogs() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.t.Logf("%s:%s", n.name, process.LastLines(n.path("error.log"), 30))
	}
}

// tellStacks prints what every node is doing in consensus, which ends the nodes.
func (c *cluster) tellStacks() {
	for _, n := range c.running() {
		n.Stop(syscall.SIGABRT, limit)
		text, err := os.ReadFile(n.path("output"))
		fmt.Printf("%s, %v:\n", n.name, err)
		for stack := range strings.SplitSeq(string(text), "\n\n") {
			if strings.Contains(stack, "hashicorp/raft") || strings.Contains(stack, "/consensus.") {
				fmt.Println(stack + "\n")
			}
		}
	}
}

// waitFor asks until there is no error, and returns the last one when that takes too long.
func waitFor(ctx context.Context, ask func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := ask()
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

// everywhere waits until clients without cookies are answered by these servers, and no others, through every node.
func (c *cluster) everywhere(want string) {
	c.t.Helper()
	for _, n := range c.running() {
		n.awaitSeen(want)
	}
}

// node prepares a node of the cluster.
func (c *cluster) node(number int) *clusterNode {
	name := fmt.Sprint("n", number)
	host := c.host(name)
	n := &clusterNode{cluster: c, name: name, host: host, addr: c.address(host, 1), listen: c.address(host, 2), secret: c.secret, of: "shop"}
	if err := os.MkdirAll(n.path(""), 0o700); err != nil {
		c.t.Fatal(err)
	}
	return n
}

// join lists where the nodes are.
func (c *cluster) join() string {
	var list []string
	for _, n := range c.nodes {
		list = append(list, n.listen)
	}
	return strings.Join(list, " ")
}

// waited is for how long this process, in which clients and some servers are, and the nodes that run have waited for a
// processor.
func (c *cluster) waited() time.Duration {
	pids := []int{os.Getpid()}
	for _, n := range c.running() {
		pids = append(pids, n.ID())
	}
	return measured.Waited(pids...)
}

// rest gives the nodes a second for what they tell each other, in which they hardly wait for a processor; on a machine
// that is busy for long, some more seconds.
func (c *cluster) rest() {
	const hardly = 500 * time.Millisecond // all of them together
	for range 10 {
		before := c.waited()
		<-time.After(time.Second)
		if c.waited()-before < hardly {
			return
		}
	}
}

// each does something with all nodes at once.
func (c *cluster) each(do func(n *clusterNode)) {
	var all sync.WaitGroup
	for _, n := range c.nodes {
		all.Go(func() { do(n) })
	}
	all.Wait()
}
