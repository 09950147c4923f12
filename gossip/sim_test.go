package gossip

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
)

// network is a simulated in-process network: packets with bounded queues, delay and loss, streams with delay, and
// partitions. It works in synctest fake time. memberlist's mock network is unsuitable because its queues are
// unbuffered, so two nodes can deadlock.
type network struct {
	mu    sync.Mutex
	hosts map[string]*simHost // by membership address, which streams also use
	rng   *rand.Rand
	loss  float64 // packet loss ratio
	udp   bool    // whether packets are delivered
}

// simHost is one node's attachment to the network.
type simHost struct {
	net           *network
	addr          *net.UDPAddr
	group         int // hosts in different groups cannot reach each other
	down          bool
	packets       chan *memberlist.Packet
	memberStreams chan net.Conn // memberlist's streams
	streams       chan net.Conn // StreamLayer connections
	conns         map[*simConn]bool
	closed        chan struct{}
	sent          atomic.Int64 // bytes
	dialDelay     atomic.Int64 // extra nanoseconds for each connection that the host opens

	recording bool // whether incoming packets are recorded
	recorded  []*memberlist.Packet
}

// record starts or stops recording incoming packets.
func (h *simHost) record(on bool) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.recording = on
}

// replay delivers the recorded packets again and returns their number.
func (h *simHost) replay() int {
	for _, p := range h.recorded {
		h.packets <- p
	}
	return len(h.recorded)
}

const (
	simDelay = 500 * time.Microsecond // plus up to twice as much jitter
	simQueue = 1024
)

func newNetwork(seed uint64) *network {
	return &network{hosts: map[string]*simHost{}, rng: rand.New(rand.NewPCG(seed, 1)), udp: true}
}

// connect creates the host of the i-th node, replacing any previous one.
func (n *network) connect(i int) *simHost {
	h := &simHost{
		net: n, addr: &net.UDPAddr{IP: net.IPv4(10, 0, byte(i>>8), byte(i)), Port: 7946},
		packets: make(chan *memberlist.Packet, simQueue), memberStreams: make(chan net.Conn, simQueue), streams: make(chan net.Conn, simQueue),
		conns: map[*simConn]bool{}, closed: make(chan struct{}),
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[h.addr.String()] = h
	return h
}

// partition splits the nodes into isolated groups. A single group heals the network.
func (n *network) partition(groupOf func(i int) int) {
	n.mu.Lock()
	for _, h := range n.hosts {
		h.group = groupOf(int(h.addr.IP.To4()[2])<<8 | int(h.addr.IP.To4()[3]))
	}
	var broken []*simConn
	for _, h := range n.hosts {
		for c := range h.conns {
			if c.from.group != c.to.group {
				broken = append(broken, c)
			}
		}
	}
	n.mu.Unlock()
	for _, c := range broken {
		c.Close()
	}
}

// setLoss sets the packet loss ratio.
func (n *network) setLoss(share float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loss = share
}

// random returns a random number in [0, below).
func (n *network) random(below int) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rng.IntN(below)
}

// reach returns the host at addr, if from can currently reach it.
func (n *network) reach(from *simHost, addr string) *simHost {
	to := n.hosts[addr]
	if to == nil || to.down || from.down || to.group != from.group {
		return nil
	}
	return to
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (h *simHost) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	h.sent.Add(int64(len(b)))
	to := n.reach(h, a.Addr)
	if to == nil || !n.udp || n.rng.Float64() < n.loss {
		return time.Now(), nil
	}
	p := append([]byte(nil), b...)
	if to.recording {
		to.recorded = append(to.recorded, &memberlist.Packet{Buf: append([]byte(nil), b...), From: h.addr})
	}
	time.AfterFunc(simDelay+time.Duration(n.rng.Int64N(int64(2*simDelay))), func() {
		select {
		case to.packets <- &memberlist.Packet{Buf: p, From: h.addr, Timestamp: time.Now()}:
		default:
		}
	})
	return time.Now(), nil
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (h *simHost) DialAddressTimeout(a memberlist.Address, _ time.Duration) (net.Conn, error) {
	return h.dial(a.Addr, func(to *simHost) chan net.Conn { return to.memberStreams })
}

// Dial implements StreamLayer.
func (h *simHost) Dial(_ context.Context, addr string) (net.Conn, error) {
	return h.dial(addr, func(to *simHost) chan net.Conn { return to.streams })
}

func (h *simHost) dial(addr string, backlog func(*simHost) chan net.Conn) (net.Conn, error) {
	time.Sleep(2*simDelay + time.Duration(h.dialDelay.Load())) // simulated handshake
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	to := n.reach(h, addr)
	if to == nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("%s is out of reach", addr)}
	}
	a, b := net.Pipe()
	near := &simConn{Conn: a, owner: h, from: h, to: to}
	far := &simConn{Conn: b, owner: to, from: h, to: to}
	select {
	case backlog(to) <- far:
	default:
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("%s is too busy", addr)}
	}
	h.conns[near] = true
	to.conns[far] = true
	return near, nil
}

// Accept implements StreamLayer.
func (h *simHost) Accept() (net.Conn, error) {
	select {
	case c := <-h.streams:
		return c, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

// Close implements StreamLayer. It closes all of the host's connections.
func (h *simHost) Close() error {
	h.net.mu.Lock()
	var all []*simConn
	if !h.down {
		close(h.closed)
	}
	h.down = true
	for c := range h.conns {
		all = append(all, c)
	}
	h.net.mu.Unlock()
	for _, c := range all {
		c.Close()
	}
	return nil
}

// The remaining methods of memberlist.NodeAwareTransport.

func (h *simHost) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return h.addr.IP, h.addr.Port, nil
}
func (h *simHost) PacketCh() <-chan *memberlist.Packet { return h.packets }
func (h *simHost) StreamCh() <-chan net.Conn           { return h.memberStreams }
func (h *simHost) Shutdown() error                     { return h.Close() }

func (h *simHost) WriteTo(b []byte, addr string) (time.Time, error) {
	return h.WriteToAddress(b, memberlist.Address{Addr: addr})
}

func (h *simHost) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return h.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// simConn is one end of a stream.
type simConn struct {
	net.Conn
	owner, from, to *simHost
}

func (c *simConn) Write(b []byte) (int, error) {
	time.Sleep(simDelay) // simulated latency
	n, err := c.Conn.Write(b)
	c.owner.sent.Add(int64(n))
	return n, err
}

func (c *simConn) Close() error {
	c.owner.net.mu.Lock()
	delete(c.owner.conns, c)
	c.owner.net.mu.Unlock()
	return c.Conn.Close()
}

func (c *simConn) RemoteAddr() net.Addr {
	if c.owner == c.to {
		return c.from.addr
	}
	return c.to.addr
}

// simNode is a node of a simulation.
type simNode struct {
	*testNode
	host *simHost
	i    int
	want int // number of reports expected
}

// reportCount returns how many reports the node has from other nodes.
func (n *simNode) reportCount() (total int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, list := range n.reports {
		total += len(list)
	}
	return total
}

// simulation is a cluster in one process.
type simulation struct {
	t       *testing.T
	net     *network
	nodes   []*simNode
	key     uint64
	tracker atomic.Pointer[propagationTracker]
	// change customizes a node's options.
	change func(*Options)
}

// startNode starts the i-th node with the given boot number.
func (s *simulation) startNode(i int, boot uint64) *simNode {
	s.t.Helper()
	s.nodes[i] = s.startNodeAt(i, i, boot)
	return s.nodes[i]
}

// startNodeAt starts a node with the i-th ID on host number at.
func (s *simulation) startNodeAt(i, at int, boot uint64) *simNode {
	s.t.Helper()
	h := s.net.connect(at)
	n := &simNode{testNode: &testNode{}, host: h, i: i}
	o := Options{
		ID: idOf(i), Cluster: "shop", EncryptionKeys: [][]byte{keyOf(1)}, LargeCluster: len(s.nodes) > 32, Stream: h, Transport: h,
		Meta: NodeMeta{Name: fmt.Sprint("node", i), Boot: boot, Link: h.addr.String(), Ready: true},
	}
	n.recordCallbacks(&o)
	note := o.OnHealthReports
	o.OnHealthReports = func(list []HealthReport) {
		note(list)
		if w := s.tracker.Load(); w != nil {
			w.observe(i, list)
		}
	}
	if s.change != nil {
		s.change(&o)
	}
	g, err := Open(o)
	if err != nil {
		s.t.Fatal(err)
	}
	n.Gossip = g
	return n
}

// simulate starts a cluster, waits until all nodes know each other, and runs scenario.
func simulate(t *testing.T, size int, seed uint64, scenario func(s *simulation)) {
	s := &simulation{t: t, net: newNetwork(seed), nodes: make([]*simNode, size)}
	defer s.closeAll()
	for i := range size {
		n := s.startNode(i, 1)
		if i > 0 {
			if _, err := n.Join(t.Context(), []string{s.nodes[s.net.random(i)].host.addr.String()}); err != nil {
				t.Fatal(err)
			}
		}
	}
	s.await("everyone knows everyone", time.Minute, func(n *simNode) bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.alive == size
	})
	scenario(s)
}

// closeAll closes all nodes and waits for their goroutines to exit.
func (s *simulation) closeAll() {
	var closing sync.WaitGroup
	for _, n := range s.nodes {
		if n != nil {
			closing.Go(func() { n.Close() })
		}
	}
	closing.Wait()
	time.Sleep(time.Minute) // let memberlist's timers expire
}

// await waits until a condition holds on every node.
func (s *simulation) await(what string, limit time.Duration, cond func(*simNode) bool) {
	s.t.Helper()
	begin := time.Now()
	for _, n := range s.nodes {
		for !cond(n) {
			if time.Since(begin) > limit {
				s.t.Fatalf("%s: not at node %d within %s\n%v", what, n.i, limit, n.linesWith(""))
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
}

func (s *simulation) sleep(d time.Duration) { time.Sleep(d) }

// bytesSent returns the total bytes sent by all nodes.
func (s *simulation) bytesSent() (total int64) {
	for _, n := range s.nodes {
		total += n.host.sent.Load()
	}
	return total
}

// inFakeTime runs a scenario in a synctest bubble, so that a slow or busy machine does not affect it.
func inFakeTime(t *testing.T, scenario func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, scenario)
}
