package listen

import (
	"fmt"
	"net"
	"net/netip"
)

// SocketBinding lists the configured addresses that one socket serves. Unlike the socket, it belongs to one generation. It is
// safe for concurrent use.
type SocketBinding struct {
	// Socket is where connections for these addresses arrive. It is the same pointer for as long as the address is configured.
	Socket *Socket
	// AddressSpecIndexes are indexes into the specs given to [SocketSet.Open]. The last is the address the socket is bound to;
	// those before it, if any, are more specific addresses served through a wildcard socket.
	AddressSpecIndexes []int

	specificAddrs []netip.Addr // the specific IP addresses that this wildcard socket also serves, in the order of AddressSpecIndexes
}

// AddressSpecIndex returns which configured listen address a connection with this local address belongs to, as an index into
// the AddressSpecs given to SocketSet.Open.
func (b *SocketBinding) AddressSpecIndex(local net.Addr) int {
	last := len(b.AddressSpecIndexes) - 1
	if last == 0 {
		return b.AddressSpecIndexes[0]
	}
	tcp, ok := local.(interface{ AddrPort() netip.AddrPort })
	if !ok {
		return b.AddressSpecIndexes[last]
	}
	addr := tcp.AddrPort().Addr().Unmap() // an invalid address matches none of specificAddrs
	for i, a := range b.specificAddrs {
		if a == addr || (a.Zone() == "" && a == addr.WithZone("")) {
			return b.AddressSpecIndexes[i]
		}
	}
	return b.AddressSpecIndexes[last]
}

func (b *SocketBinding) boundSpec(specs []AddressSpec) *AddressSpec {
	return &specs[b.AddressSpecIndexes[len(b.AddressSpecIndexes)-1]]
}

// planBindings groups the specs by the sockets they need, in order. It leaves SocketBinding.Socket unset.
func planBindings(specs []AddressSpec) ([]SocketBinding, error) {
	type wildcardKey struct {
		port    uint16
		v4, udp bool
	}
	wildcards := make(map[wildcardKey]int)
	seen := make(map[string]bool)
	for i := range specs {
		s := &specs[i]
		if s.UnixPath == "" && !s.Addr.IsValid() {
			return nil, fmt.Errorf("listen entry %d has neither an IP address nor a Unix socket path", i)
		}
		if seen[s.Key()] {
			return nil, fmt.Errorf("a duplicate listen %s", s.Name())
		}
		seen[s.Key()] = true
		if s.isWildcard() && s.Addr.Port() != 0 {
			wildcards[wildcardKey{s.Addr.Port(), s.Addr.Addr().Is4(), s.UDP}] = i
		}
	}
	covered := make(map[int][]int) // maps the index of a wildcard spec to the indexes of the specific addresses that its socket serves
	var own []int
	for i := range specs {
		s := &specs[i]
		w, ok := wildcards[wildcardKey{s.Addr.Port(), s.Addr.Addr().Is4(), s.UDP}]
		if s.UnixPath == "" && ok && w != i && !s.SeparateSocket {
			covered[w] = append(covered[w], i)
			continue
		}
		own = append(own, i)
	}
	bindings := make([]SocketBinding, 0, len(own))
	for _, i := range own {
		b := SocketBinding{AddressSpecIndexes: append(covered[i], i)}
		for _, j := range covered[i] {
			b.specificAddrs = append(b.specificAddrs, specs[j].Addr.Addr())
		}
		bindings = append(bindings, b)
	}
	return bindings, nil
}
