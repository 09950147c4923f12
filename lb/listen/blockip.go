package listen

import (
	"encoding/binary"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// BlockIPs makes the kernel drop SYNs to an address that is about to move to another host; TCP retransmits them a
// second later, after the move. With several addresses it blocks all addresses. Where filters are unavailable, clients
// can connect until the address is removed.
func (s *Set) BlockIPs(addrs []netip.Addr) {
	var to netip.Addr
	if len(addrs) == 1 {
		to = addrs[0]
	}
	s.eachListener(func(socket *os.File) error { return s.config.BlockNewConns(socket, to) })
}

// UnblockIPs undoes BlockIPs.
func (s *Set) UnblockIPs() {
	s.eachListener(detachFilter)
}

func detachFilter(socket *os.File) error {
	return control(socket, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) })
}

// eachListener calls do for every listening TCP socket and ignores its errors.
func (s *Set) eachListener(do func(*os.File) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.blocked {
		return // Drain has blocked them permanently
	}
	for _, socket := range s.sockets {
		for _, l := range socket.fds {
			if ln, ok := l.ln.(*listener); ok && socket.path == "" {
				_ = do(ln.file)
			}
		}
	}
}

// dropSYNFilterFor is like dropSYNFilter for a single destination address.
func dropSYNFilterFor(a netip.Addr) (filter []unix.SockFilter) {
	const (
		ip       = 0xfff00000 // SKF_NET_OFF: the IP header, whose first nibble is the version
		version  = 0xf0
		load     = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal    = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		loadByte = unix.BPF_LD | unix.BPF_B | unix.BPF_ABS
	)
	destination, kind := uint32(ip+16), uint32(0x40)
	if a.Is6() {
		destination, kind = ip+24, 0x60
	}
	filter = []unix.SockFilter{{Code: loadByte, K: ip}, {Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: version}, {Code: equal, K: kind}}
	for b := a.AsSlice(); len(b) > 0; b = b[4:] {
		filter = append(filter, unix.SockFilter{Code: load, K: destination}, unix.SockFilter{Code: equal, K: binary.BigEndian.Uint32(b)})
		destination += 4
	}
	filter = append(filter, dropSYNFilter()...)
	for i := range filter { // a mismatch jumps to the last instruction, which accepts
		if filter[i].Code == equal && filter[i].Jf == 0 {
			filter[i].Jf = uint8(len(filter) - 2 - i)
		}
	}
	return filter
}
