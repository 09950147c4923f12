package address

import (
	"cmp"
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
)

// site is a network with nodes in simulated time. Its gossip finds a silent node dead after deadAfter.
type site struct {
	t         *testing.T
	addresses []config.VirtualAddress
	mu        sync.Mutex
	hosts     []*host
	router    int                   // the part of the network in which the gateway is
	cached    map[netip.Addr]string // the clients' ARP cache
	noGateway bool                  // the hosts know none
	noPing    bool                  // the gateway answers ARP only
	bridged   bool                  // the gateway is in all parts
	rejoin    time.Time             // gossip between parts that were split resumes only then
	end       chan struct{}
	running   sync.WaitGroup
}

const (
	deadAfter     = 2500 * time.Millisecond
	isolatedAfter = 1600 * time.Millisecond
	// unconfirmedAfter replaces deadAfter for a host that no other host answers, in a site of three or more.
	unconfirmedAfter = 9 * time.Second
)

var simGateway = netip.MustParseAddr("10.0.0.254")

// host is a machine with the process on it. It is the kernel of a Machine.
type host struct {
	*site
	id       int
	part     int // of the network
	up       bool
	ready    bool
	left     bool          // it has stopped cleanly
	firewall bool          // drops all IP packets, but no ARP
	mute     bool          // the other hosts receive nothing from it
	noWire   bool          // it cannot open a wire
	refuses  bool          // its kernel accepts no address
	frozen   chan struct{} // closed when the process goes on; nil: it runs
	inPut    bool          // it is frozen in the middle of giving the kernel an address
	claims   []Claim
	seen     map[int]time.Time
	told     map[int][]Claim
	addrs    map[netip.Addr]time.Time // with the end of their lives
	wires    []*simWire
	agent    *Agent
	takings  int
	warned   int // addresses whose clients heard that they are lost while the host had them
}

// begin starts a site; f is run in it.
func begin(t *testing.T, nodes, addresses int, f func(s *site), prepare ...func(s *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, end: make(chan struct{}), cached: map[netip.Addr]string{}}
		for i := range addresses {
			s.addresses = append(s.addresses, config.VirtualAddress{Prefix: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 24), Interface: "eth0"})
		}
		for i := range nodes {
			s.hosts = append(s.hosts, &host{site: s, id: i, up: true, ready: true, seen: map[int]time.Time{}, told: map[int][]Claim{}, addrs: map[netip.Addr]time.Time{}})
		}
		for _, p := range prepare {
			p(s)
		}
		for _, h := range s.hosts {
			s.start(h)
		}
		s.running.Go(s.gossip)
		f(s)
		for _, h := range s.hosts {
			s.wake(h)
			if h.agent != nil {
				h.agent.Close()
			}
		}
		time.Sleep(time.Minute) // entrusted addresses are renewed in the background
		close(s.end)
		s.running.Wait()
	})
}

func (s *site) start(h *host) {
	name := fmt.Sprint("node", h.id)
	agent := New(Options{
		Addresses: s.addresses, Self: name, Name: name, Machine: newMachine(s.addresses, h), View: h.view,
		Tell: func(said string) {
			s.mu.Lock()
			defer s.mu.Unlock()
			h.claims = DecodeClaims(said)
		},
		Depart: func(addrs []netip.Addr, lost bool) func() {
			if !lost {
				time.Sleep(400 * time.Millisecond)
				return func() {}
			}
			s.change(func() {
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
	})
	s.change(func() { h.agent, h.claims = agent, DecodeClaims(agent.Claims()) })
	h.agent.Start()
}

// gossip carries what nodes say, every 100 ms.
func (s *site) gossip() {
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
				update := o.firewall && !slices.Equal(h.told[o.id], o.claims)
				if h.part == o.part && o.up && o.frozen == nil && !h.firewall && (!o.firewall || update) && !h.mute && !o.mute && !split {
					h.seen[o.id], h.told[o.id] = time.Now(), o.claims
				}
			}
			h.agent.Wake()
		}
		s.mu.Unlock()
	}
}

func (h *host) view() View {
	h.mu.Lock()
	defer h.mu.Unlock()
	var v View
	alive, left, isolated, timeout := 0, 0, true, deadAfter
	for _, o := range h.hosts {
		isolated = isolated && (o == h || time.Since(h.seen[o.id]) > isolatedAfter)
	}
	if isolated && len(h.hosts) > 2 {
		timeout = unconfirmedAfter
	}
	for _, o := range h.hosts {
		n := Node{ID: fmt.Sprint("node", o.id), Name: fmt.Sprint("node", o.id), Fate: "is dead", Claims: h.told[o.id]}
		if o.left {
			left++
		} else if o == h || time.Since(h.seen[o.id]) < timeout {
			n.Ready, n.Fate = o.ready, "drains"
			alive++
		}
		v.Nodes = append(v.Nodes, n)
	}
	v.Standing = StandingOf(len(h.hosts), alive, left, isolated && alive > 1)
	return v
}

// has reports whether the kernel of a host has an address; the lock is held.
func (h *host) has(a netip.Addr) bool { return time.Now().Before(h.addrs[a]) }

func (h *host) link(*config.VirtualAddress) (link, error) {
	h.pause(false)
	return link{"eth0", 2, h.mac(), true}, nil
}

// pause waits where the process is frozen at this place.
func (h *host) pause(inPut bool) {
	h.mu.Lock()
	frozen := h.frozen
	if h.inPut != inPut {
		frozen = nil
	}
	h.mu.Unlock()
	if frozen != nil {
		<-frozen
	}
}

func (h *host) put(_ link, a netip.Addr, keep time.Duration) error {
	h.pause(true)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.refuses {
		return errors.New("permission denied")
	}
	if !h.has(a) {
		h.takings++
	}
	h.addrs[a] = time.Now().Add(keep)
	return nil
}

func (h *host) remove(_ link, a netip.Addr) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.addrs, a)
	return nil
}

func (h *host) present() (map[netip.Addr]presence, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	found := map[netip.Addr]presence{}
	for a := range h.addrs {
		if time.Until(h.addrs[a]) > lease/2 {
			found[a] = lent
		} else if h.has(a) {
			found[a] = expiring
		}
	}
	return found, nil
}

func (h *host) gateway(link, bool) netip.Addr {
	if h.noGateway {
		return netip.Addr{}
	}
	return simGateway
}

func (h *host) ping(link, netip.Addr) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return (h.bridged || h.part == h.router) && !h.firewall && !h.noPing
}

func (h *host) networks(link) []netip.Prefix { return nil }
func (h *host) permitted() bool              { return true }

func (h *host) open(link, bool) (wire, error) {
	w := &simWire{h, make(chan word, 100), make(chan struct{})}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.noWire {
		return nil, errors.New("no link-local address")
	}
	h.wires = append(h.wires, w)
	return w, nil
}

// simWire is the ARP of a host.
type simWire struct {
	h      *host
	inbox  chan word
	closed chan struct{}
}

func (w *simWire) ask(a netip.Addr, r rank) error {
	w.h.mu.Lock()
	defer w.h.mu.Unlock()
	if a == simGateway && (w.h.bridged || w.h.part == w.h.router) {
		w.inbox <- word{addr: a, contender: contender{mac: "02:ff"}}
	}
	for _, o := range w.h.hosts {
		if o != w.h && o.part == w.h.part && o.has(a) && !o.mute && !w.h.mute {
			w.inbox <- word{addr: a, contender: contender{mac: o.mac()}}
		}
	}
	w.spread(word{a, contender{w.h.mac(), r}, true})
	return nil
}

func (w *simWire) tell(a netip.Addr, mac net.HardwareAddr) error {
	w.h.mu.Lock()
	defer w.h.mu.Unlock()
	w.h.cached[a] = cmp.Or(mac.String(), w.h.mac())
	w.spread(word{a, contender{mac: w.h.cached[a]}, false})
	return nil
}

func (h *host) mac() string { return fmt.Sprintf("02:00:00:00:00:%02x", h.id) }

// spread has all others hear a word; the lock is held.
func (w *simWire) spread(said word) {
	for _, o := range w.h.hosts {
		if o != w.h && o.part == w.h.part && !w.h.mute {
			for _, other := range o.wires {
				select {
				case other.inbox <- said:
				default:
				}
			}
		}
	}
}

func (w *simWire) next() (word, error) {
	select {
	case said := <-w.inbox:
		return said, nil
	case <-w.closed:
		return word{}, errors.New("closed")
	}
}

func (w *simWire) close() { close(w.closed) }

// watch lets time pass and returns the longest time without a holder in the part of the network with the gateway, and the
// longest with two that see each other, over all addresses.
func (s *site) watch(d time.Duration) (gap, double time.Duration) {
	const step = 5 * time.Millisecond
	without, twice := map[netip.Addr]time.Duration{}, map[netip.Addr]time.Duration{}
	for range d / step {
		time.Sleep(step)
		s.mu.Lock()
		for _, v := range s.addresses {
			holders := map[int]int{}
			for _, h := range s.hosts {
				if h.has(v.Addr()) && !h.firewall {
					holders[h.part]++
				}
			}
			without[v.Addr()] += step
			if holders[s.router] > 0 {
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
			gap, double = max(gap, without[v.Addr()]), max(double, twice[v.Addr()])
		}
		s.mu.Unlock()
	}
	return gap, double
}

// expect lets time pass and checks what was seen meanwhile.
func (s *site) expect(what string, d, gap, double time.Duration) {
	s.t.Helper()
	g, two := s.watch(d)
	s.t.Logf("%s: %v without a holder, %v with two", what, g, two)
	if g > gap || two > double {
		s.t.Errorf("%s: %v without a holder, at most %v is right; %v with two, at most %v", what, g, gap, two, double)
	}
}

// holder is who has the first address.
func (s *site) holder() *host {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.hosts {
		if h.has(s.addresses[0].Addr()) && !h.firewall {
			return h
		}
	}
	s.t.Fatal("nobody has the address")
	return nil
}

func (s *site) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *site) freeze(h *host, inPut bool) {
	s.change(func() { h.frozen, h.inPut = make(chan struct{}), inPut })
}

func (s *site) wake(h *host) {
	s.change(func() {
		if h.frozen != nil {
			close(h.frozen)
			h.frozen = nil
		}
	})
}

// The longest gaps that are allowed: when a node drains, and when it dies.
const (
	gapMoved = time.Second
	gapDead  = 3 * time.Second
)

// TestMove: an address goes to another node when its own drains, dies, hangs or is cut off, and comes to no second one.
func TestMove(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3, 5} {
		begin(t, nodes, nodes, func(s *site) {
			s.expect("beginning", 10*time.Second, gapDead, 0)

			h := s.holder()
			s.change(func() { h.ready = false })
			s.expect("draining", 5*time.Second, gapMoved, 0)
			if s.holder() == h {
				t.Error("a node that drains keeps the address")
			}
			s.change(func() { h.ready = true })
			s.expect("ready again", 10*time.Second, gapMoved, 0)

			h = s.holder()
			s.freeze(h, false)
			s.expect("frozen", 8*time.Second, gapDead, 0)
			s.wake(h)
			s.expect("woken", 10*time.Second, gapMoved, 0)

			h = s.holder()
			s.change(func() { h.part = 1 })
			s.expect("cut off", 10*time.Second, gapDead, 0)
			s.change(func() {
				if len(h.addrs) > 0 && nodes > 1 {
					for a := range h.addrs {
						if h.has(a) {
							t.Errorf("%v stays on a node that is cut off", a)
						}
					}
				}
				h.part = 0
			})
			s.expect("whole again", 10*time.Second, gapMoved, 0)
		})
	}
}

// TestFrozenInPut: a process that is stopped right before it prolongs the life of an address puts it right at once when
// it goes on.
func TestFrozenInPut(t *testing.T) {
	t.Parallel()
	begin(t, 3, 1, func(s *site) {
		s.expect("beginning", 10*time.Second, gapDead, 0)
		h := s.holder()
		s.freeze(h, true)
		s.expect("frozen", 8*time.Second, gapDead, 0)
		s.wake(h)
		s.expect("woken", 10*time.Second, 0, 5*time.Millisecond)
	})
}

// TestShortCut: a network that is whole again just when both sides have the address leaves it with one of them.
func TestShortCut(t *testing.T) {
	t.Parallel()
	for after := 2400 * time.Millisecond; after < 4*time.Second; after += 100 * time.Millisecond {
		begin(t, 3, 1, func(s *site) {
			s.expect("beginning", 10*time.Second, gapDead, 0)
			h := s.holder()
			s.change(func() { h.part = 1 })
			s.expect("cut off", after, gapDead, 0)
			s.change(func() { h.part = 0 })
			s.expect("whole again", 10*time.Second, gapDead, 600*time.Millisecond)
		})
	}
}

// TestLastOfThree: who is left of three holds all, since the gateway answers.
func TestLastOfThree(t *testing.T) {
	t.Parallel()
	begin(t, 3, 3, func(s *site) {
		s.expect("beginning", 10*time.Second, gapDead, 0)
		for _, h := range s.hosts[1:] {
			s.freeze(h, false)
		}
		s.expect("alone", 8*time.Second, gapDead, 0)
		if n := len(s.hosts[0].addrs); n != 3 {
			t.Errorf("the last node has %d addresses", n)
		}
		s.change(func() { s.router = 7 })
		s.watch(3 * time.Second)
		s.change(func() {
			for _, v := range s.addresses {
				if s.hosts[0].has(v.Addr()) {
					t.Errorf("%v stays though the gateway is silent", v.Addr())
				}
			}
			if n := s.hosts[0].warned; n != 3 {
				t.Errorf("clients of %d addresses of 3 were told", n)
			}
		})
	})
}

// TestEntrust: a new process on the same machine takes up what the one before has left, and nothing moves.
func TestEntrust(t *testing.T) {
	t.Parallel()
	begin(t, 3, 3, func(s *site) {
		s.expect("beginning", 10*time.Second, gapDead, 0)
		h := s.holder()
		before := map[*host]int{}
		s.change(func() {
			for _, h := range s.hosts {
				before[h] = h.takings
			}
		})
		if err := h.agent.Entrust(15 * time.Second); err != nil {
			t.Fatal(err)
		}
		s.change(func() { h.ready = false })
		s.expect("entrusted", 5*time.Second, 0, 0)
		s.start(h)
		s.expect("starting", 3*time.Second, 0, 0)
		s.change(func() { h.ready = true })
		s.expect("taken up", 20*time.Second, 0, 0)
		for _, h := range s.hosts {
			if h.takings != before[h] {
				t.Errorf("node %d has taken an address", h.id)
			}
		}
	})
}
