package vip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/simlan"
	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/placement"
)

// simNetwork is a network of nodes in simulated time. Its gossip declares a silent node dead after deadAfter.
type simNetwork struct {
	t                *testing.T
	addresses        []config.VirtualIP
	lan              *simlan.LAN
	mu               sync.Mutex
	hosts            []*simHost
	gatewayPartition int
	noGateway        bool                     // the hosts have no gateway
	noPing           bool                     // the gateway answers ARP only
	bridged          bool                     // the gateway is reachable from all partitions
	rejoin           time.Time                // when gossip resumes between healed partitions
	provider         *simProvider             // nil unless the addresses have "mode=cloud"
	dropsGatewayARP  func(from *simHost) bool // may be nil
	end              chan struct{}
	running          sync.WaitGroup
}

const (
	deadAfter     = 2500 * time.Millisecond
	isolatedAfter = 1600 * time.Millisecond
	// unconfirmedAfter replaces deadAfter for a host that no other host answers, in a network of three or more.
	unconfirmedAfter = 9 * time.Second
)

// firstHostOctet ends the address of host 0.
const firstHostOctet = 100

var simGateway = netip.MustParseAddr("10.0.0.254")

// simHost is a simulated machine with its weir process. It adds faults to its kernel, and runs the hooks.
type simHost struct {
	*simNetwork
	host.Machine // nil; package vip needs only RunHook
	netif.Kernel
	nic                *simlan.NIC
	addr               netip.Addr
	kill               func()
	id                 int
	partition          int
	up                 bool
	ready              bool
	left               bool // it has stopped cleanly
	firewall           bool // drops all IP packets, but no ARP
	mute               bool // the other hosts receive nothing from it
	cannotOpenConn     bool
	linkDead           bool // no frames pass, but gossip does, as on another interface
	hasTraffic         bool // TCP connections make progress through the gateway
	hasRoutedClients   bool
	hookFails          bool
	hookHangs          bool
	rejectsAddrs       bool          // its kernel rejects every address
	frozen             chan struct{} // closed when the process resumes; nil while it runs
	inAddOrRenew       bool          // the process freezes inside AddOrRenew
	gossipsWhileFrozen bool          // gossip resumes before the agent does
	claims             []placement.Claim
	seen               map[int]time.Time
	receivedClaims     map[int][]placement.Claim
	agent              *Agent
	acquisitions       int
	warned             int // lost addresses that were drained while the host still had them
}

// newSimNetwork returns a network whose hosts run no agent yet.
func newSimNetwork(t *testing.T, nodes, addresses int) *simNetwork {
	s := &simNetwork{t: t, end: make(chan struct{})}
	s.lan = simlan.New(simGateway, s.reaches)
	for i := range addresses {
		s.addresses = append(s.addresses, config.VirtualIP{Prefix: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 24), Interface: "eth0"})
	}
	for i := range nodes {
		h := &simHost{
			simNetwork:     s,
			id:             i,
			up:             true,
			ready:          true,
			seen:           map[int]time.Time{},
			receivedClaims: map[int][]placement.Claim{},
			addr:           netip.AddrFrom4([4]byte{10, 0, 0, byte(firstHostOctet + i)}),
		}
		h.nic = s.lan.Attach(netip.PrefixFrom(h.addr, 24))
		h.Kernel, h.kill = h.nic.Open()
		s.hosts = append(s.hosts, h)
	}
	return s
}

func (s *simNetwork) hostAt(a netip.Addr) *simHost { return s.hosts[a.As4()[3]-firstHostOctet] }

// reaches reports whether frames pass between two hosts, or a host and the gateway.
func (s *simNetwork) reaches(from, to netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if from == simGateway {
		from, to = to, from
	}
	sender := s.hostAt(from)
	if sender.linkDead {
		return false
	}
	if to == simGateway {
		return s.bridged || sender.partition == s.gatewayPartition
	}
	return sender.partition == s.hostAt(to).partition && !sender.mute && !s.hostAt(to).linkDead
}

// runSimulation starts a simulated network and runs f in it.
func runSimulation(t *testing.T, nodes, addresses int, f func(s *simNetwork), prepare ...func(s *simNetwork)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSimNetwork(t, nodes, addresses)
		for _, p := range prepare {
			p(s)
		}
		for _, h := range s.hosts {
			s.start(h)
		}
		s.running.Go(s.gossip)
		f(s)
		for _, h := range s.hosts {
			s.unfreeze(h)
			if h.agent != nil {
				h.agent.Close(func() {})
			}
		}
		time.Sleep(time.Minute) // addresses being handed over are renewed in the background
		close(s.end)
		s.running.Wait()
	})
}

func (s *simNetwork) start(h *simHost) { s.startWith(h, func(*Options) {}) }

// startWith starts an agent with changed options.
func (s *simNetwork) startWith(h *simHost, change func(*Options)) {
	name := fmt.Sprint("node", h.id)
	manager := NewVIPManager(host.Simulated(h), s.addresses)
	o := Options{
		VirtualIPs: s.addresses, SelfID: name, NodeName: name, Holder: manager, GetClusterView: h.view,
		GossipVIPClaims: func(msg string) {
			s.mu.Lock()
			defer s.mu.Unlock()
			h.claims = placement.DecodeClaims(msg)
		},
		DrainIPs: func(addrs []netip.Addr, lost bool) func() {
			if !lost {
				time.Sleep(400 * time.Millisecond)
				return func() {}
			}
			s.withLock(func() {
				for _, a := range addrs {
					if h.has(a) {
						h.warned++
					}
				}
			})
			return func() {}
		},
		Log: func(level, format string, arg ...any) {
			s.t.Logf("%s %s: %s: %s", time.Now().Format("05.000"), name, level, fmt.Sprintf(format, arg...))
		},
	}
	if s.provider != nil {
		addrs := []netip.Addr{s.addresses[0].Addr()}
		o.Loopback = StartLoopback(addrs, func() ([]string, error) { return RenewLoopback(host.Simulated(h), addrs) }, nil)
		s.t.Cleanup(func() { o.Loopback.Close() })
	}
	change(&o)
	agent := New(o)
	s.withLock(func() {
		h.agent = agent
		h.claims = placement.DecodeClaims(agent.InitialClaims())
	})
	h.agent.Start()
}

// gossip distributes the nodes' claims every 100 ms.
func (s *simNetwork) gossip() {
	for {
		select {
		case <-s.end:
			return
		case <-time.After(100 * time.Millisecond):
		}
		s.mu.Lock()
		for _, h := range s.hosts {
			for _, o := range s.hosts {
				split := time.Now().Before(s.rejoin) && time.Since(h.seen[o.id]) > deadAfter
				// A firewall on input lets updates out, and each one makes its node count as alive again.
				update := o.firewall && !slices.Equal(h.receivedClaims[o.id], o.claims)
				isRunning := o.frozen == nil || o.gossipsWhileFrozen
				if h.partition == o.partition && o.up && isRunning && !h.firewall && (!o.firewall || update) && !h.mute && !o.mute && !split {
					h.seen[o.id] = time.Now()
					h.receivedClaims[o.id] = o.claims
				}
			}
			h.agent.Wake()
		}
		s.mu.Unlock()
	}
}

func (h *simHost) view() ClusterView {
	h.mu.Lock()
	defer h.mu.Unlock()
	var v ClusterView
	alive := 0
	left := 0
	isolated := true
	timeout := deadAfter
	for _, o := range h.hosts {
		isolated = isolated && (o == h || time.Since(h.seen[o.id]) > isolatedAfter)
	}
	if isolated && len(h.hosts) > 2 {
		timeout = unconfirmedAfter
	}
	for _, o := range h.hosts {
		n := placement.Node{ID: fmt.Sprint("node", o.id), Name: fmt.Sprint("node", o.id), NotReadyReason: "is dead", Claims: h.receivedClaims[o.id]}
		if o.left {
			left++
		} else if o == h || time.Since(h.seen[o.id]) < timeout {
			n.Alive = true
			n.Ready = o.ready
			n.NotReadyReason = "drains"
			alive++
		}
		n.Unreachable = !n.Alive && !o.left
		v.Nodes = append(v.Nodes, n)
	}
	v.Connectivity = ConnectivityOf(len(h.hosts), alive, left, isolated && alive > 1)
	return v
}

// has reports whether the host's kernel has an address.
func (h *simHost) has(a netip.Addr) bool { return slices.Contains(h.lan.Holders(a), h.addr) }

func (h *simHost) Interfaces() netif.Kernel { return h }

func (h *simHost) FindInterface(name string, vip netip.Prefix) (netif.Interface, error) {
	h.waitIfFrozen(false)
	return h.Kernel.FindInterface(name, vip)
}

// waitIfFrozen blocks while the process is frozen at this point.
func (h *simHost) waitIfFrozen(inAddOrRenew bool) {
	h.mu.Lock()
	frozen := h.frozen
	if h.inAddOrRenew != inAddOrRenew {
		frozen = nil
	}
	h.mu.Unlock()
	if frozen != nil {
		<-frozen
	}
}

func (h *simHost) AddOrRenew(l netif.Interface, a netip.Addr, lifetime time.Duration) error {
	h.waitIfFrozen(true)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.rejectsAddrs {
		return errors.New("permission denied")
	}
	if !h.has(a) {
		h.acquisitions++
	}
	return h.Kernel.AddOrRenew(l, a, lifetime)
}

func (h *simHost) Addresses() (map[netip.Addr]netif.AddrStatus, error) {
	if h.provider != nil {
		h.waitIfFrozen(false) // FindInterface is not called
	}
	return h.Kernel.Addresses()
}

func (h *simHost) DefaultRoute(source netip.Addr) ([]netif.NextHop, error) {
	if h.noGateway {
		return nil, nil
	}
	return h.Kernel.DefaultRoute(source)
}

func (h *simHost) NeighborConfirmedAt(_ netif.Interface, neighbor netip.Addr) (at time.Time) {
	h.withLock(func() {
		if h.hasTraffic && !h.linkDead && neighbor == simGateway {
			at = time.Now()
		}
	})
	return at
}

func (h *simHost) HasRoutedClients(netip.Addr) (has bool) {
	h.withLock(func() { has = h.hasRoutedClients })
	return has
}

func (h *simHost) Ping(l netif.Interface, to netip.Addr, timeout time.Duration) bool {
	var isDropped bool
	h.withLock(func() { isDropped = h.firewall || h.noPing })
	return !isDropped && h.Kernel.Ping(l, to, timeout)
}

func (h *simHost) OpenProbeConn(l netif.Interface, ipv6 bool) (netif.ProbeConn, error) {
	if h.cannotOpenConn {
		return nil, errors.New("no link-local address")
	}
	conn, err := h.Kernel.OpenProbeConn(l, ipv6)
	return lossyConn{ProbeConn: conn, host: h}, err
}

// lossyConn loses the probes of the gateway that simNetwork.dropsGatewayARP selects.
type lossyConn struct {
	netif.ProbeConn
	host *simHost
}

func (c lossyConn) Solicit(target, source netip.Addr, mac net.HardwareAddr) error {
	var isDropped bool
	c.host.withLock(func() { isDropped = c.host.dropsGatewayARP != nil && c.host.dropsGatewayARP(c.host) })
	if isDropped {
		return nil
	}
	return c.ProbeConn.Solicit(target, source, mac)
}

// measureOutage advances time by d. Over all addresses, it returns the longest time without a holder in the gateway's
// partition, and the longest time with two holders that can reach each other.
func (s *simNetwork) measureOutage(d time.Duration) (gap, double time.Duration) {
	const step = 5 * time.Millisecond
	s.lan.Resolve(simGateway, s.addresses[0].Addr()) // fill the ARP cache, so that checkOnly depends on announcements
	without := map[netip.Addr]time.Duration{}
	twice := map[netip.Addr]time.Duration{}
	for range d / step {
		time.Sleep(step)
		s.mu.Lock()
		for _, v := range s.addresses {
			holders := map[int]int{}
			for _, machine := range s.lan.Holders(v.Addr()) {
				if h := s.hostAt(machine); !h.firewall && !h.linkDead {
					holders[h.partition]++
				}
			}
			without[v.Addr()] += step
			if holders[s.gatewayPartition] > 0 {
				without[v.Addr()] = 0
			}
			most := 0
			for _, n := range holders {
				most = max(most, n)
			}
			twice[v.Addr()] += step
			if most < 2 {
				twice[v.Addr()] = 0
			}
			gap = max(gap, without[v.Addr()])
			double = max(double, twice[v.Addr()])
		}
		s.mu.Unlock()
	}
	return gap, double
}

// expect advances time by d and checks the results of measureOutage against gap and double.
func (s *simNetwork) expect(what string, d, gap, double time.Duration) {
	s.t.Helper()
	g, two := s.measureOutage(d)
	s.t.Logf("%s: %v without a holder, %v with two", what, g, two)
	if g > gap || two > double {
		s.t.Errorf("%s: %v without a holder, want at most %v; %v with two, want at most %v", what, g, gap, two, double)
	}
}

// holder returns the host that has the first address.
func (s *simNetwork) holder() *simHost {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.hosts {
		if h.has(s.addresses[0].Addr()) && !h.firewall {
			return h
		}
	}
	s.t.Fatal("no node has the address")
	return nil
}

func (s *simNetwork) withLock(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *simNetwork) freeze(h *simHost, inAddOrRenew bool) {
	s.withLock(func() {
		h.frozen = make(chan struct{})
		h.inAddOrRenew = inAddOrRenew
	})
}

func (s *simNetwork) unfreeze(h *simHost) {
	s.withLock(func() {
		if h.frozen != nil {
			close(h.frozen)
			h.frozen = nil
		}
	})
}

// The longest allowed outages when a node drains and when it dies.
const (
	gapMoved = time.Second
	gapDead  = 3 * time.Second
)

// TestFailover checks that an address moves to exactly one other node when its holder drains, dies, hangs or is
// partitioned.
func TestFailover(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3, 5} {
		runSimulation(t, nodes, nodes, func(s *simNetwork) {
			s.expect("beginning", 10*time.Second, gapDead, 0)

			h := s.holder()
			s.withLock(func() { h.ready = false })
			s.expect("draining", 5*time.Second, gapMoved, 0)
			if s.holder() == h {
				t.Error("a node that drains keeps the address")
			}
			s.withLock(func() { h.ready = true })
			s.expect("ready again", 10*time.Second, gapMoved, 0)

			h = s.holder()
			s.freeze(h, false)
			s.expect("frozen", 8*time.Second, gapDead, 0)
			s.unfreeze(h)
			s.expect("woken", 10*time.Second, gapMoved, 0)

			h = s.holder()
			s.withLock(func() { h.partition = 1 })
			s.expect("cut off", 10*time.Second, gapDead, 0)
			if addrs := h.nic.Addrs(); len(addrs) > 0 {
				t.Errorf("%v stay on a partitioned node", addrs)
			}
			s.withLock(func() { h.partition = 0 })
			s.expect("whole again", 10*time.Second, gapMoved, 0)
		})
	}
}

// TestFrozenDuringRenewal checks that a process stopped just before it renews a lease resolves the conflict as soon as
// it resumes.
func TestFrozenDuringRenewal(t *testing.T) {
	t.Parallel()
	runSimulation(t, 3, 1, func(s *simNetwork) {
		s.expect("beginning", 10*time.Second, gapDead, 0)
		h := s.holder()
		s.freeze(h, true)
		s.expect("frozen", 8*time.Second, gapDead, 0)
		s.unfreeze(h)
		s.expect("woken", 10*time.Second, 0, 5*time.Millisecond)
	})
}

// TestBriefPartition checks that only one holder remains if a partition heals just as both sides have the address.
func TestBriefPartition(t *testing.T) {
	t.Parallel()
	for after := 2400 * time.Millisecond; after < 4*time.Second; after += 100 * time.Millisecond {
		runSimulation(t, 3, 1, func(s *simNetwork) {
			s.expect("beginning", 10*time.Second, gapDead, 0)
			h := s.holder()
			s.withLock(func() { h.partition = 1 })
			s.expect("cut off", after, gapDead, 0)
			s.withLock(func() { h.partition = 0 })
			s.expect("whole again", 10*time.Second, gapDead, 600*time.Millisecond)
		})
	}
}

// TestLastOfThree checks that the last of three nodes holds all addresses, because the gateway responds.
func TestLastOfThree(t *testing.T) {
	t.Parallel()
	runSimulation(t, 3, 3, func(s *simNetwork) {
		s.expect("beginning", 10*time.Second, gapDead, 0)
		for _, h := range s.hosts[1:] {
			s.freeze(h, false)
		}
		s.expect("alone", 8*time.Second, gapDead, 0)
		if n := len(s.hosts[0].nic.Addrs()); n != 3 {
			t.Errorf("the last node has %d addresses", n)
		}
		s.withLock(func() { s.gatewayPartition = 7 })
		s.measureOutage(3 * time.Second)
		s.withLock(func() {
			for _, v := range s.addresses {
				if s.hosts[0].has(v.Addr()) {
					t.Errorf("%v stays though the gateway is silent", v.Addr())
				}
			}
			if n := s.hosts[0].warned; n != 3 {
				t.Errorf("clients were notified for %d addresses, want 3", n)
			}
		})
	})
}

// TestHandOver checks that a new process on the same machine adopts the addresses of the old one without a failover.
func TestHandOver(t *testing.T) {
	t.Parallel()
	runSimulation(t, 3, 3, func(s *simNetwork) {
		s.expect("beginning", 10*time.Second, gapDead, 0)
		h := s.holder()
		before := map[*simHost]int{}
		s.withLock(func() {
			for _, h := range s.hosts {
				before[h] = h.acquisitions
			}
		})
		if _, err := h.agent.HandOver(15 * time.Second); err != nil {
			t.Fatal(err)
		}
		s.withLock(func() { h.ready = false })
		s.expect("entrusted", 5*time.Second, 0, 0)
		s.start(h)
		s.expect("starting", 3*time.Second, 0, 0)
		s.withLock(func() { h.ready = true })
		s.expect("taken up", 20*time.Second, 0, 0)
		for _, h := range s.hosts {
			if h.acquisitions != before[h] {
				t.Errorf("node %d has taken an address", h.id)
			}
		}
	})
}
