package connpool

import (
	"errors"
	"net/netip"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/upstream"
)

// A configuration that proxies to its own ports in a cycle would open connections until descriptors, ports or memory run
// out, so weir counts the hops to its own listeners. From one HTTP server to another the count travels in a header. TCP
// and UDP cannot carry it, so there the dialing side leaves it with the listener, and the next local client picks it up.
// Concurrent clients may swap their counts, but only a cycle can make a count grow without bound.

// maxHops is how often weir may pass a request or session from this host to itself.
const maxHops = 10

// ErrProxyLoop is the error of a hop that exceeds the limit.
var ErrProxyLoop = errors.New("proxy loop: too many hops to weir's own listen addresses")

// OwnListener is one of weir's own listen addresses.
type OwnListener struct {
	addr        upstream.Addr
	udp         bool
	dualStack   bool
	servesHTTP  bool
	pendingHops [maxHops + 1]atomic.Int64 // announced connections that have not arrived yet, by hop count
}

// OwnListenerSet holds the listen addresses of one configuration. The zero value is an empty set.
type OwnListenerSet struct {
	byPort     map[uint16][]*OwnListener // Unix sockets are listed under port 0
	portBitmap [1 << 10]uint64           // bit set of byPort's keys, which spares most requests the map lookup
}

// Add adds an address of the http or the stream block. It may be a wildcard.
func (s *OwnListenerSet) Add(spec *listen.AddressSpec, servesHTTP bool) *OwnListener {
	l := &OwnListener{
		addr:       upstream.Addr{AddrPort: spec.Addr, Path: spec.UnixPath},
		udp:        spec.UDP,
		dualStack:  spec.Options.DualStack,
		servesHTTP: servesHTTP,
	}
	if s.byPort == nil {
		s.byPort = map[uint16][]*OwnListener{}
	}
	port := spec.Addr.Port()
	s.byPort[port] = append(s.byPort[port], l)
	s.portBitmap[port/64] |= 1 << (port % 64)
	return l
}

// MayContain reports whether s has an address with the port of addr. It is faster than NextHop. s may be nil.
func (s *OwnListenerSet) MayContain(addr *upstream.Addr) bool {
	port := addr.AddrPort.Port()
	return s != nil && s.portBitmap[port/64]&(1<<(port%64)) != 0
}

// find returns the listener that a connection to addr would reach, or nil. local is an IP address of this host.
func (s *OwnListenerSet) find(addr upstream.Addr, udp bool, local netip.Addr) (found *OwnListener) {
	ip := addr.AddrPort.Addr()
	port := addr.AddrPort.Port()
	switch ip { // the kernel connects to the loopback address instead
	case netip.IPv4Unspecified():
		ip = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	case netip.IPv6Unspecified():
		ip = netip.IPv6Loopback()
	}
	addr.AddrPort = netip.AddrPortFrom(ip, port)
	isLocal := ip.IsLoopback() || ip == local
	for _, l := range s.byPort[port] {
		switch own := l.addr.AddrPort.Addr(); {
		case l.udp != udp:
		case l.addr == addr:
			return l
		case isLocal && own.IsUnspecified() && (own.Is4() == ip.Is4() || l.dualStack):
			found = l
		}
	}
	return found
}

// fromThisHost reports whether a client may be weir itself.
func fromThisHost(c *client.ConnInfo) bool {
	from := c.Remote.Addr()
	return !from.IsValid() || from.IsLoopback() || from == c.Local.Addr()
}

// Hop is a step from weir to one of its own listeners. The zero value stands for any other destination.
type Hop struct {
	Count int // including this hop
	to    *OwnListener
}

// NextHop returns the hop from client c to addr. count is the number of hops that led to c. The error is ErrProxyLoop.
func (s *OwnListenerSet) NextHop(c *client.ConnInfo, count int, addr *upstream.Addr, udp bool) (Hop, error) {
	if !s.MayContain(addr) || !fromThisHost(c) {
		return Hop{}, nil
	}
	to := s.find(*addr, udp, c.Local.Addr())
	switch {
	case to == nil:
		return Hop{}, nil
	case count >= maxHops:
		return Hop{}, ErrProxyLoop
	}
	return Hop{Count: count + 1, to: to}, nil
}

// LeadsToHTTP reports whether h ends at a listener of the http block.
func (h Hop) LeadsToHTTP() bool { return h.to != nil && h.to.servesHTTP }

// Announce leaves the count for OwnListener.TakeHopCount. Call it before connecting, and Cancel if that fails.
func (h Hop) Announce() {
	if h.to != nil {
		h.to.pendingHops[h.Count].Add(1)
	}
}

// Cancel undoes Announce.
func (h Hop) Cancel() {
	if h.to != nil {
		h.to.take(h.Count)
	}
}

// TakeHopCount returns the number of hops that led to the new client c. Call it once for each client. l may be nil.
func (l *OwnListener) TakeHopCount(c *client.ConnInfo) int {
	if l == nil || !fromThisHost(c) {
		return 0
	}
	for count := maxHops; count > 0; count-- {
		if l.take(count) {
			return count
		}
	}
	return 0
}

// take removes an announcement with the given count and reports whether there was one.
func (l *OwnListener) take(count int) bool {
	pending := &l.pendingHops[count]
	for n := pending.Load(); n > 0; n = pending.Load() {
		if pending.CompareAndSwap(n, n-1) {
			return true
		}
	}
	return false
}
