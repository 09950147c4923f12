package listen

import (
	"encoding/binary"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// BlockIPs makes the kernel drop SYNs to an IP address that is about to move to another host; TCP retransmits them a
// second later, after the move. If addrs has several addresses, SYNs to every local address of the set's sockets are
// dropped. Where socket filters are unavailable, clients can connect until the address is removed.
func (s *SocketSet) BlockIPs(addrs []netip.Addr) {
	var to netip.Addr
	if len(addrs) == 1 {
		to = addrs[0]
	}
	s.eachListener(func(socket *os.File) error { return s.config.BlockNewConns(socket, to) })
}

// UnblockIPs undoes BlockIPs.
func (s *SocketSet) UnblockIPs() { s.eachListener(detachFilter) }

func detachFilter(socket *os.File) error {
	return withSocketFD(socket, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) })
}

// eachListener calls do for every listening TCP socket and ignores its errors.
func (s *SocketSet) eachListener(do func(*os.File) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newConnsBlocked {
		return // leave the socket filters alone: Drain has blocked new connections permanently
	}
	for _, socket := range s.sockets {
		for _, l := range socket.fds {
			if ln, ok := l.ln.(*listener); ok && socket.unixPath == "" {
				_ = do(ln.file)
			}
		}
	}
}

// dropSYNFilterFor is like dropSYNFilter for a single destination address.
func dropSYNFilterFor(a netip.Addr) (filter []unix.SockFilter) {
	const (
		ipHeaderOffset = 0xfff00000 // SKF_NET_OFF: the IP header, whose first nibble is the version
		ipVersionMask  = 0xf0
		opLoadWord     = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		opJumpIfEqual  = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		opLoadByte     = unix.BPF_LD | unix.BPF_B | unix.BPF_ABS
	)
	destination := uint32(ipHeaderOffset + 16)
	kind := uint32(0x40)
	if a.Is6() {
		destination = ipHeaderOffset + 24
		kind = 0x60
	}
	filter = []unix.SockFilter{
		{Code: opLoadByte, K: ipHeaderOffset},
		{Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: ipVersionMask},
		{Code: opJumpIfEqual, K: kind},
	}
	for b := a.AsSlice(); len(b) > 0; b = b[4:] {
		filter = append(filter, unix.SockFilter{Code: opLoadWord, K: destination}, unix.SockFilter{Code: opJumpIfEqual, K: binary.BigEndian.Uint32(b)})
		destination += 4
	}
	filter = append(filter, dropSYNFilter()...)
	for i := range filter { // a mismatch jumps to the last instruction, which accepts
		if filter[i].Code == opJumpIfEqual && filter[i].Jf == 0 {
			filter[i].Jf = uint8(len(filter) - 2 - i)
		}
	}
	return filter
}
