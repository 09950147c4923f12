package gossip

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/testing/simhost"
)

const (
	simGossipPort = 7946
	simStreamPort = 7947
	simDelay      = 800 * time.Microsecond // on top of simhost's own latency
)

// simStream is the StreamLayer of a simulated process.
type simStream struct {
	net.Listener
	process *simhost.Process
}

func (s simStream) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return s.process.Host().Dial(ctx, "tcp", addr)
}

// Close ends the process, so that a closed node cannot finish an exchange.
func (s simStream) Close() error {
	s.process.Kill()
	return nil
}

// simNode is a node of a simulation.
type simNode struct {
	*testNode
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
	t        *testing.T
	network  *simhost.Network
	machines []*simhost.Machine // one for each node
	nodes    []*simNode
	key      uint64
	tracker  atomic.Pointer[propagationTracker]
	// change customizes a node's options.
	change func(*Options)
}

// newSimulation returns the machines of a cluster, without starting its nodes.
func newSimulation(t *testing.T, size int) *simulation {
	s := &simulation{t: t, network: simhost.NewNetwork(t, netip.MustParsePrefix("10.0.0.0/24")), nodes: make([]*simNode, size)}
	for range size {
		s.machines = append(s.machines, s.network.AddMachine())
	}
	inject(s.machines, simhost.Fault{Calls: simhost.Send, Delay: simDelay})
	return s
}

// inject adds faults to several machines.
func inject(machines []*simhost.Machine, faults ...simhost.Fault) (repair func()) {
	var repairs []func()
	for _, m := range machines {
		for _, fault := range faults {
			repairs = append(repairs, m.Inject(fault))
		}
	}
	return func() {
		for _, repair := range repairs {
			repair()
		}
	}
}

// losePackets drops a share of all UDP packets.
func (s *simulation) losePackets(share float64) (repair func()) {
	return inject(s.machines, simhost.Fault{Calls: simhost.Send, Loss: share})
}

// partition separates the first size nodes from the others. Connections fail, so that their data is lost rather than late.
func (s *simulation) partition(size int) (heal func()) {
	var faults []simhost.Fault
	for _, peer := range s.machines[size:] {
		faults = append(faults,
			simhost.Fault{Calls: simhost.Traffic, Peer: peer, Protocol: "udp", Hang: true},
			simhost.Fault{Calls: simhost.Traffic, Peer: peer, Protocol: "tcp", Err: syscall.EHOSTUNREACH})
	}
	return inject(s.machines[:size], faults...)
}

// startNode starts the i-th node with the given boot number.
func (s *simulation) startNode(i int, boot uint64) *simNode {
	s.t.Helper()
	s.nodes[i] = s.startNodeAt(i, s.machines[i], boot)
	return s.nodes[i]
}

// startNodeAt starts a node with the i-th ID on a machine.
func (s *simulation) startNodeAt(i int, m *simhost.Machine, boot uint64) *simNode {
	s.t.Helper()
	process := m.NewProcess()
	listener, err := process.Listen("tcp", netip.AddrPortFrom(m.Addr, simStreamPort).String())
	if err != nil {
		s.t.Fatal(err)
	}
	n := &simNode{testNode: &testNode{}, i: i}
	o := Options{
		ID: idOf(i), Cluster: "shop", EncryptionKeys: [][]byte{keyOf(1)}, LargeCluster: len(s.nodes) > 32,
		Host: process.Host(), Listen: netip.AddrPortFrom(m.Addr, simGossipPort), Stream: simStream{Listener: listener, process: process},
		Meta: NodeMeta{Name: fmt.Sprint("node", i), Boot: boot, Link: listener.Addr().String(), Ready: true},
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
func simulate(t *testing.T, size int, scenario func(s *simulation)) {
	s := newSimulation(t, size)
	defer s.closeAll()
	for i := range size {
		n := s.startNode(i, 1)
		if i > 0 {
			if _, err := n.Join(t.Context(), []string{s.nodes[rand.IntN(i)].addr}); err != nil {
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
	for _, m := range s.machines {
		total += m.BytesSent.Load()
	}
	return total
}

// inFakeTime runs a scenario in a synctest bubble, so that a slow or busy machine does not affect it.
func inFakeTime(t *testing.T, scenario func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, scenario)
}
