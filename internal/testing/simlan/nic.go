package simlan

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

// NIC is the interfaces eth0 and lo of one machine. It outlasts the machine's processes.
type NIC struct {
	lan     *LAN
	own     netip.Prefix
	mac     atomic.Pointer[string]
	carrier atomic.Bool
	tcp     TCPStack // may be nil

	gateways atomic.Pointer[[]netip.Addr] // the next hops of the default route

	mu       sync.Mutex
	eth0, lo leases
	conns    map[*probeConn]bool // the open ones, of all processes
	tables   map[netip.Addr]*table
}

// leases holds the addresses that were added to an interface, with their expiry times.
type leases map[netip.Addr]time.Time

func (l leases) has(a netip.Addr) bool { return time.Now().Before(l[a]) }

// SetCarrier plugs or unplugs the cable of eth0. The addresses stay.
func (n *NIC) SetCarrier(up bool) { n.carrier.Store(up) }

// SetDefaultRoute replaces the default route, which at first leads to the LAN's gateway. Without gateways, it removes the route.
func (n *NIC) SetDefaultRoute(gateways ...netip.Addr) { n.gateways.Store(&gateways) }

// MAC returns the MAC address of eth0.
func (n *NIC) MAC() string { return *n.mac.Load() }

// SetMAC changes the MAC address of eth0, and announces nothing.
func (n *NIC) SetMAC(mac string) { n.mac.Store(&mac) }

// Addrs returns the unexpired addresses that were added to eth0 or lo, in ascending order.
func (n *NIC) Addrs() []netip.Addr {
	return slices.SortedFunc(maps.Keys(n.leased()), netip.Addr.Compare)
}

// Open returns the kernel as one process sees it. kill ends that process: its sockets close, and its calls fail and change nothing.
// The addresses and plans that it has added stay until their leases expire.
func (n *NIC) Open() (kernel netif.Kernel, kill func()) {
	p := &process{nic: n}
	return p, p.kill
}

// leased returns the status of each address of Addrs.
func (n *NIC) leased() map[netip.Addr]netif.AddrStatus {
	n.mu.Lock()
	defer n.mu.Unlock()
	found := map[netip.Addr]netif.AddrStatus{}
	for a := range n.lo {
		if n.lo.has(a) {
			found[a] = netif.OnlyOnLoopback
		}
	}
	for a, expires := range n.eth0 {
		if n.eth0.has(a) {
			found[a] = netif.LeaseStatus(time.Until(expires))
		}
	}
	return found
}

// has reports whether an address is on eth0.
func (n *NIC) has(a netip.Addr) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return a == n.own.Addr() || n.eth0.has(a)
}

// answersARP reports whether an address is on eth0, and no plan hides it.
func (n *NIC) answersARP(a netip.Addr) bool {
	n.mu.Lock()
	t := n.tables[a]
	isHidden := t != nil && time.Now().Before(t.hiddenUntil)
	n.mu.Unlock()
	return !isHidden && n.has(a)
}

// send sends a message to the machine with a MAC address, or to all others if that is "".
func (n *NIC) send(msg netif.ProbeMessage, to string) {
	for _, other := range n.lan.attached() {
		isAddressed := other != n && (to == "" || to == other.MAC())
		if !isAddressed || !n.lan.passes(n.own.Addr(), other.own.Addr()) {
			continue
		}
		if msg.IsProbe && other.answersARP(msg.Addr) {
			other.countFrame() // its kernel replies
		}
		other.deliver(msg)
	}
}

// deliver passes a message to the machine's sockets of its address family.
func (n *NIC) deliver(msg netif.ProbeMessage) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.ipv6 != msg.Addr.Is6() {
			continue
		}
		select {
		case c.inbox <- msg:
		default: // the receive buffer is full
		}
	}
}
