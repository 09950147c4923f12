package upstream

// A backend is the process behind one or two peers. It is known by its address and port, in any upstream and however weir has found it.
// A host name or SRV target with exactly one IPv4 and one IPv6 address is one backend with two peers. The addresses of any other name
// may be separate machines, so each is a backend of its own.

// isDualStack reports whether s has exactly one IPv4 and one IPv6 address.
func (s *Server) isDualStack() bool {
	return len(s.Addrs) == 2 && s.Addrs[0].AddrPort.Addr().Unmap().Is4() != s.Addrs[1].AddrPort.Addr().Unmap().Is4()
}

// otherAddrText returns Peer.OtherAddrText for the peer of s at addr.
func (s *Server) otherAddrText(addr Addr) string {
	switch {
	case !s.isDualStack():
		return ""
	case s.Addrs[0] == addr:
		return s.Addrs[1].String()
	}
	return s.Addrs[0].String()
}
