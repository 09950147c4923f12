package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/simhost"
)

// network connects in-process nodes in memory, and can partition them. Tests run it in fake time, so that a busy
// machine causes no timeouts; see inFakeTime.
//
// Raft's connections run between simulated machines. The network itself stands for the layers that are outside this package: it
// makes RPCs as function calls, and tells which nodes gossip would see.
type network struct {
	t     *testing.T
	lan   *simhost.Network
	mu    sync.Mutex
	nodes []*testNode
	cuts  map[[2]*testNode]bool
	conns map[net.Conn][2]*testNode
	busy  *handshakes // if nil, calls take no time
}

// testNode is one node, which may be down.
type testNode struct {
	net     *network
	o       Options
	addr    string // as advertised; tests change it, so it is not that of the machine
	machine *simhost.Machine

	mu               sync.Mutex
	c                *Consensus   // nil while the node is down
	published        *state.State // the last state passed to OnStateChange
	log              []string
	starts           uint64
	snapshotInstalls int  // number of OnSnapshotInstall calls
	left             bool // it has left gossip, which stops before Raft
}

// testTimeouts returns short timeouts, with some margin for a busy machine.
func testTimeouts() Timeouts {
	return Timeouts{
		Heartbeat:           250 * time.Millisecond,
		LeaderLease:         200 * time.Millisecond,
		MaintenanceInterval: 50 * time.Millisecond,
		StoreReopenDelay:    50 * time.Millisecond,
		Write:               10 * time.Second,
	}
}

// inFakeTime runs a parallel test in a synctest bubble.
func inFakeTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, test)
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	t.TempDir() // cleanups run in reverse, so this is removed after the nodes stop
	n := &network{t: t, cuts: map[[2]*testNode]bool{}, conns: map[net.Conn][2]*testNode{}}
	n.lan = simhost.NewNetwork(t, netip.MustParsePrefix("172.16.0.0/16"))
	t.Cleanup(func() {
		var down sync.WaitGroup
		for _, node := range n.all() {
			down.Go(func() { node.stop() })
		}
		down.Wait()
	})
	return n
}

// add creates a node without starting it.
func (n *network) add(dir string, expect int) *testNode {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	i := len(n.nodes) + 1
	node := &testNode{net: n, machine: n.lan.AddMachine()}
	node.o = Options{
		Dir:             dir,
		ID:              state.NodeID(fmt.Sprintf("%032x", i)),
		Name:            fmt.Sprintf("lb%d", i),
		PublicKey:       make([]byte, 32),
		Cluster:         "shop",
		BootstrapExpect: expect,
		Timeouts:        testTimeouts(),
	}
	node.o.PublicKey[0] = byte(i)
	node.addr = fmt.Sprintf("10.0.0.%d:7946", i)
	node.o.Addr = node.addr
	node.o.DiscoveryAddrs = n.addresses
	node.o.AliveNodeAppliedIndexes = node.aliveNodes
	node.o.SendRPC = node.call
	node.o.RemoteNodeID = n.remoteID
	node.o.OnStateChange = func(s *state.State) { node.mu.Lock(); node.published = s; node.mu.Unlock() }
	node.o.OnSnapshotInstall = func() { node.mu.Lock(); node.snapshotInstalls++; node.mu.Unlock() }
	node.o.Log = slog.New(slog.NewTextHandler(node, nil))
	n.nodes = append(n.nodes, node)
	return node
}

// Write records a line of the node's log.
func (n *testNode) Write(line []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.log = append(n.log, string(line))
	return len(line), nil
}

func (n *network) all() []*testNode {
	n.mu.Lock()
	defer n.mu.Unlock()
	return append([]*testNode(nil), n.nodes...)
}

func (n *network) addresses() (list []string) {
	for _, node := range n.all() {
		list = append(list, node.addr)
	}
	return list
}

// remoteID returns the node at the other end of a connection.
func (n *network) remoteID(c net.Conn) state.NodeID {
	for _, node := range n.all() {
		if node.machine.Addr == c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr() && node.up() != nil {
			return node.o.ID
		}
	}
	return ""
}

// start starts a node that is down.
func (n *testNode) start() *testNode {
	n.net.t.Helper()
	n.mu.Lock()
	n.starts++
	n.left = false
	n.o.BootCount = n.starts
	n.o.RunID = rand.Uint64()
	o := n.o
	n.mu.Unlock()
	o.RaftStreams = n.listen()
	c, err := Open(o)
	if err != nil {
		n.net.t.Fatal(err)
	}
	n.mu.Lock()
	n.c = c
	n.mu.Unlock()
	return n
}

// stop shuts a node down gracefully. It leaves gossip first, and stays reachable until it is closed.
func (n *testNode) stop() {
	n.mu.Lock()
	c := n.c
	n.left = true
	n.mu.Unlock()
	if c == nil {
		return
	}
	if err := c.Close(); err != nil {
		n.net.t.Error(err)
	}
	n.mu.Lock()
	n.c = nil
	n.mu.Unlock()
}

// kill simulates a crash: it closes the node's port and connections first, so that the others see nothing of the
// shutdown.
func (n *testNode) kill() {
	n.mu.Lock()
	c := n.c
	n.c = nil
	n.mu.Unlock()
	n.net.isolate(n)
	if err := c.Close(); err != nil {
		n.net.t.Error(err)
	}
	n.net.heal(n)
}

func (n *testNode) up() *Consensus {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.c
}

// isolate partitions a node from all others; heal reverts that.
func (n *network) isolate(node *testNode) {
	for _, other := range n.all() {
		n.cut(node, other)
	}
}

func (n *network) cut(a, b *testNode) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[[2]*testNode{a, b}] = true
	n.cuts[[2]*testNode{b, a}] = true
	n.breakLocked(a, b)
}

// breakConns closes the connections between two nodes, which may reconnect.
func (n *network) breakConns(a, b *testNode) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.breakLocked(a, b)
}

func (n *network) breakLocked(a, b *testNode) {
	for c, ends := range n.conns {
		if ends == [2]*testNode{a, b} || ends == [2]*testNode{b, a} {
			c.Close()
			delete(n.conns, c)
		}
	}
}

func (n *network) heal(node *testNode) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for ends := range n.cuts {
		if ends[0] == node || ends[1] == node {
			delete(n.cuts, ends)
		}
	}
}

// reach returns the node at addr, if from can reach it.
func (n *network) reach(from *testNode, addr string) (*testNode, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	err := error(syscall.EHOSTUNREACH)
	for _, node := range n.nodes {
		switch {
		case node.addr != addr:
		case node.up() == nil:
			err = syscall.ECONNREFUSED
		case !n.cuts[[2]*testNode{from, node}]:
			return node, nil
		}
	}
	return nil, err
}

func (n *testNode) hasLeft() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.left
}

func (n *testNode) aliveNodes() map[state.NodeID]uint64 {
	m := map[state.NodeID]uint64{}
	for _, other := range n.net.all() {
		if to, err := n.net.reach(n, other.addr); err == nil {
			if c := to.up(); c != nil && (to == n || !to.hasLeft()) {
				m[to.o.ID] = c.State().Index()
			}
		}
	}
	return m
}

func (n *testNode) call(ctx context.Context, addr string, body []byte) ([]byte, error) {
	to, err := n.net.reach(n, addr)
	if err != nil {
		return nil, &NotDeliveredError{Err: err}
	}
	if n.net.busy != nil && !n.net.busy.perform(ctx, [2]*testNode{n, to}) {
		return nil, &NotDeliveredError{Err: ctx.Err()}
	}
	c := to.up()
	if c == nil {
		return nil, &NotDeliveredError{Err: errors.New("node is down")}
	}
	resp, err := c.HandleRPC(ctx, n.o.ID, body)
	if _, cut := n.net.reach(n, addr); cut != nil {
		return nil, errors.New("response lost")
	}
	return resp, err
}

// testStream is the Stream of one run of a node.
type testStream struct {
	net.Listener
	node    *testNode
	process *simhost.Process
}

func (n *testNode) listenAddr() string { return netip.AddrPortFrom(n.machine.Addr, 7946).String() }

func (n *testNode) listen() *testStream {
	n.net.t.Helper()
	process := n.machine.NewProcess()
	listener, err := process.Listen("tcp", n.listenAddr())
	if err != nil {
		n.net.t.Fatal(err)
	}
	return &testStream{Listener: listener, node: n, process: process}
}

func (s *testStream) Addr() net.Addr { return raftAddr(s.node.addr) }

func (s *testStream) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n := s.node.net
	to, err := n.reach(s.node, addr)
	if err != nil {
		return nil, err
	}
	here, err := s.process.Host().Dial(ctx, "tcp", to.listenAddr())
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cuts[[2]*testNode{s.node, to}] {
		here.Close()
		return nil, errors.New("unreachable")
	}
	n.conns[here] = [2]*testNode{s.node, to}
	return here, nil
}

// eventually waits until ok returns true. On timeout it fails the test with the nodes' output.
func (n *network) eventually(what string, ok func() bool) {
	n.t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for !ok() {
		if time.Now().After(deadline) {
			for _, node := range n.all() {
				if c := node.up(); c != nil {
					n.t.Logf("%s: %+v, state %d", node.o.Name, c.Status(), c.State().Index())
				}
				n.t.Logf("%s log: %q", node.o.Name, node.lines())
			}
			n.t.Fatalf("timed out waiting for: %s", what)
		}
		<-time.After(2 * time.Millisecond)
	}
}

// startCluster starts n nodes and waits until they form one cluster in which all are voters.
func startCluster(t *testing.T, n int, dir func() string) *network {
	t.Helper()
	w := newNetwork(t)
	for range n {
		w.add(dir(), n)
	}
	for _, node := range w.all() {
		node.start()
	}
	w.waitStable()
	return w
}

func inMemory() string { return "" }

// waitStable waits until all running nodes know each other and the leader.
func (n *network) waitStable() {
	n.t.Helper()
	n.eventually("one cluster", func() bool {
		leaders := map[state.NodeID]bool{}
		ids := map[string]bool{}
		for _, node := range n.all() {
			c := node.up()
			if c == nil {
				continue
			}
			id, _ := c.Leader()
			leaders[id] = true
			ids[c.State().Cluster().ID] = true
			for _, other := range n.all() {
				if _, known := c.State().Node(other.o.ID); (other.up() != nil && !known) || !c.IsRegistered() {
					return false
				}
			}
		}
		return len(leaders) == 1 && !leaders[""] && len(ids) == 1 && !ids[""]
	})
}

// leader returns the leader and the other running nodes.
func (n *network) leader() (leader *testNode, others []*testNode) {
	n.t.Helper()
	n.eventually("a leader", func() bool {
		leader = nil
		others = nil
		for _, node := range n.all() {
			c := node.up()
			switch {
			case c == nil:
			case c.Status().Role == RoleLeader:
				leader = node
			default:
				others = append(others, node)
			}
		}
		return leader != nil
	})
	return leader, others
}

// addServer returns a command that adds a server.
func addServer(id state.ServerID) state.Command {
	return state.Command{
		Actor: "test",
		Change: &state.AddServer{
			Target: state.Target{Upstream: "app", ID: id},
			Server: config.ServerLine{Address: fmt.Sprintf("10.0.0.%d:80", id), ServerParams: config.ServerParams{Weight: 1}},
		},
	}
}

// hasServer reports whether s has an added server with this ID.
func hasServer(s *state.State, id state.ServerID) bool {
	e, _ := s.Upstream("app")
	_, ok := e.Added.Get(id)
	return ok
}

func timeoutCtx(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// withNode returns s after a node has joined.
func withNode(t *testing.T, s *state.State, j state.JoinNode) *state.State {
	t.Helper()
	j.PublicKey = []byte(j.ID)
	s, r := s.Apply(state.Command{Change: &j}, s.Index()+1, s.LogTime())
	if r.Code != state.Accepted {
		t.Fatal(r.Reason)
	}
	return s
}

func snapshot(t *testing.T, s *state.State) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.WriteSnapshot(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
