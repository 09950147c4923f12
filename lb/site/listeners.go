package site

import (
	"net/netip"

	"github.com/weir-lb/weir/lb/upstream"
)

// Listeners is the set of addresses on which a generation serves HTTP.
type Listeners map[uint16][]upstream.Addr // by port; 0 for unix sockets

// Add adds an address, which may be a wildcard.
func (l Listeners) Add(addr upstream.Addr) {
	l[addr.AddrPort.Port()] = append(l[addr.AddrPort.Port()], addr)
}

// Listens implements proxy.ListeningSite.
func (l *Location) Listens(addr upstream.Addr, local netip.Addr) bool {
	ip := addr.AddrPort.Addr()
	for _, own := range l.Generation.Listeners[addr.AddrPort.Port()] {
		if own == addr || own.AddrPort.Addr().IsUnspecified() && (ip.IsLoopback() || ip.IsUnspecified() || ip == local) {
			return true
		}
	}
	return false
}
