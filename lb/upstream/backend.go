package upstream

import (
	"net/netip"

	"github.com/weir-lb/weir/lb/sticky"
)

// A backend is the process behind one or two peers. It is known by its address and port, in any upstream and however weir has found it.
// A host name or SRV target with exactly one IPv4 and one IPv6 address is one backend with two peers, and so is such a pod. The
// addresses of any other name may be separate machines, so each is a backend of its own.

// isDualStack reports whether s has exactly one IPv4 and one IPv6 address.
func (s *Server) isDualStack() bool {
	return len(s.Addrs) == 2 && s.Addrs[0].AddrPort.Addr().Unmap().Is4() != s.Addrs[1].AddrPort.Addr().Unmap().Is4()
}

// otherAddrText returns Peer.OtherAddrText for the peer of s at addr.
func (s *Server) otherAddrText(addr Addr) string {
	switch {
	case s.otherAddr.IsValid():
		return netip.AddrPortFrom(s.otherAddr, addr.AddrPort.Port()).String()
	case !s.isDualStack():
		return ""
	case s.Addrs[0] == addr:
		return s.Addrs[1].String()
	}
	return s.Addrs[0].String()
}

// backendName returns the name by which a client finds the backend of s at another address, or "" if s has several backends.
func (s *Server) backendName() string {
	switch {
	case len(s.Addrs) > 1 && !s.isDualStack():
		return ""
	case s.Route != "" && !s.needsDNS():
		return s.Route
	}
	return s.Name
}

// clientsFollowName reports whether a new address of s is the same backend. That of a host name with "resolve" is not, because such a
// name lists the members of a pool.
func (s *Server) clientsFollowName() bool {
	return s.isDualStack() || !s.needsDNS() || (s.DNSQuery.Service != "" && !s.idHasAddress)
}

// backendAddrs returns the only address of the peer's backend, or its IPv4 and its IPv6 address.
func (p *Peer) backendAddrs() (first, second string) {
	if p.OtherAddrText == "" || p.Addr.AddrPort.Addr().Unmap().Is4() {
		return p.AddrText, p.OtherAddrText
	}
	return p.OtherAddrText, p.AddrText
}

// backend returns the peer's backend as cookies and sessions refer to it. A dual-stack one has its IPv4 address, which is the one that a
// registry or a server line is more likely to have.
func (p *Peer) backend() sticky.Backend {
	addr, _ := p.backendAddrs()
	if !p.clientsFollowName {
		return sticky.NewBackend(addr, "", p.Backup)
	}
	return sticky.NewBackend(addr, p.backendName, p.Backup)
}
