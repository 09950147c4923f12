package datagram

import (
	"encoding/binary"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/lb/listen"
)

const (
	batchSize = 32
	slotSize  = 1 << 16 // larger than any datagram
)

// rawAddr is a socket address in kernel format. An IPv4 address leaves the tail zero.
type rawAddr [unix.SizeofSockaddrInet6]byte

// pktInfo is the local address that a client sent to, in IP_PKTINFO or IPV6_PKTINFO format for use as the response's
// source. It is zero unless the listening socket is a wildcard.
type pktInfo [unix.SizeofInet6Pktinfo]byte

// controlMsg holds a pktInfo as a control message.
type controlMsg [5]uint64

const (
	controlHeaderSize = unix.SizeofCmsghdr
	controlSize       = int(unsafe.Sizeof(controlMsg{}))
)

func (c *controlMsg) bytes() *[controlSize]byte { return (*[controlSize]byte)(unsafe.Pointer(c)) }

// batch holds the buffers for one recvmmsg or sendmmsg call. A batch for client datagrams also receives addresses and
// control messages.
type batch struct {
	fromClients bool
	messages    [batchSize]unix.Mmsghdr
	iovecs      [batchSize]unix.Iovec
	names       [batchSize]rawAddr
	controls    [batchSize]controlMsg
	from        [batchSize]clientKey // senders, if fromClients
	buf         []byte
}

// newBatch maps its buffer directly, so a page uses memory only once a datagram has been written to it.
func newBatch(clients bool) (*batch, error) {
	buf, err := unix.Mmap(-1, 0, batchSize*slotSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, err
	}
	_ = unix.Madvise(buf, unix.MADV_NOHUGEPAGE) // fails on kernels without huge pages
	b := &batch{fromClients: clients, buf: buf}
	b.reset(batchSize)
	return b, nil
}

func (b *batch) free() error { return unix.Munmap(b.buf) }

// reset prepares the first n messages for receiving.
func (b *batch) reset(n int) {
	for i := range n {
		b.iovecs[i].Base = &b.buf[i*slotSize]
		b.iovecs[i].SetLen(slotSize)
		m := &b.messages[i].Hdr
		*m = unix.Msghdr{Iov: &b.iovecs[i]}
		m.SetIovlen(1)
		if b.fromClients {
			m.Name, m.Namelen = &b.names[i][0], uint32(len(b.names[i]))
			m.Control = &b.controls[i].bytes()[0]
			m.SetControllen(controlSize)
		}
	}
}

// receive reads the available datagrams into the messages from i on. If one is set it reads a single datagram without
// its address, which is cheaper.
func (b *batch) receive(fd, i int, one bool) (n int, err error) {
	if one {
		n, err = rawSyscall(unix.SYS_RECVFROM, fd, unsafe.Pointer(b.iovecs[i].Base), slotSize)
		if err != nil {
			return 0, err
		}
		b.messages[i].Len = uint32(n)
		return 1, nil
	}
	n, err = mmsg(unix.SYS_RECVMMSG, fd, b.messages[i:])
	if b.fromClients {
		for k := range n {
			b.from[i+k] = b.sender(i + k)
		}
	}
	return n, err
}

// send sends messages and returns how many the kernel accepted before the first error.
func send(fd int, messages []unix.Mmsghdr) (n int, err error) {
	n, err = mmsg(unix.SYS_SENDMMSG, fd, messages)
	if err != unix.EAGAIN {
		return n, err
	}
	// The send buffer is full, which is brief. Incoming datagrams wait in their sockets meanwhile.
	_, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 10)
	return mmsg(unix.SYS_SENDMMSG, fd, messages)
}

// mmsg calls recvmmsg(2) or sendmmsg(2) without blocking. A single message on a connected socket uses the cheaper
// send(2).
func mmsg(trap uintptr, fd int, messages []unix.Mmsghdr) (int, error) {
	if m := &messages[0]; trap == unix.SYS_SENDMMSG && len(messages) == 1 && m.Hdr.Name == nil && m.Hdr.Iovlen == 1 {
		n, err := rawSyscall(unix.SYS_SENDTO, fd, unsafe.Pointer(m.Hdr.Iov.Base), int(m.Hdr.Iov.Len))
		if err != nil {
			return 0, err
		}
		m.Len = uint32(n)
		return 1, nil
	}
	return rawSyscall(trap, fd, unsafe.Pointer(&messages[0]), len(messages))
}

// rawSyscall makes a non-blocking system call that bypasses the scheduler.
func rawSyscall(trap uintptr, fd int, data unsafe.Pointer, size int) (int, error) {
	for {
		n, _, errno := unix.RawSyscall6(trap, uintptr(fd), uintptr(data), uintptr(size), unix.MSG_DONTWAIT, 0, 0)
		switch errno {
		case 0:
			return int(n), nil
		case unix.EINTR:
		default:
			return 0, errno
		}
	}
}

// data returns the payload of received message i.
func (b *batch) data(i int) []byte {
	return unsafe.Slice(b.iovecs[i].Base, int(b.messages[i].Len))
}

// prepareForward readies received message i for sending on a connected socket.
func (b *batch) prepareForward(i int) {
	m := &b.messages[i]
	m.Hdr.Name, m.Hdr.Namelen, m.Hdr.Control = nil, 0, nil
	m.Hdr.SetControllen(0)
	b.iovecs[i].SetLen(int(m.Len))
}

// prepareResponse readies received message i for sending to a client.
func (b *batch) prepareResponse(i int, to *clientKey) {
	m := &b.messages[i]
	m.Hdr.Name, m.Hdr.Namelen = &to.remote[0], to.remote.size()
	b.iovecs[i].SetLen(int(m.Len))
	if to.local == (pktInfo{}) {
		return
	}
	level, kind, size := unix.IPPROTO_IP, unix.IP_PKTINFO, unix.SizeofInet4Pktinfo
	if to.remote.family() == unix.AF_INET6 {
		level, kind, size = unix.IPPROTO_IPV6, unix.IPV6_PKTINFO, unix.SizeofInet6Pktinfo
	}
	c := &b.controls[i]
	head := (*unix.Cmsghdr)(unsafe.Pointer(c))
	head.Level, head.Type = int32(level), int32(kind)
	head.SetLen(unix.CmsgLen(size))
	copy(c.bytes()[controlHeaderSize:], to.local[:size])
	m.Hdr.Control = &c.bytes()[0]
	m.Hdr.SetControllen(unix.CmsgSpace(size))
}

// sender returns the client that sent message i.
func (b *batch) sender(i int) (c clientKey) {
	c.remote = b.names[i]
	if b.messages[i].Hdr.Controllen == 0 {
		return c
	}
	payload := b.controls[i].bytes()[controlHeaderSize:]
	switch (*unix.Cmsghdr)(unsafe.Pointer(&b.controls[i])).Level {
	case unix.IPPROTO_IP:
		copy(c.local[4:8], payload[4:8]) // ipi_spec_dst; the kernel picks the interface
	case unix.IPPROTO_IPV6:
		copy(c.local[:16], payload[:16])
		if c.local[0] == 0xfe && c.local[1]&0xc0 == 0x80 { // a link-local address needs its interface
			copy(c.local[16:], payload[16:20])
		}
	}
	return c
}

func (n *rawAddr) family() uint16 { return binary.NativeEndian.Uint16(n[:]) }

func (n *rawAddr) size() uint32 {
	if n.family() == unix.AF_INET {
		return unix.SizeofSockaddrInet4
	}
	return unix.SizeofSockaddrInet6
}

// address converts n. IPv4-mapped addresses are unmapped.
func (n *rawAddr) address() netip.AddrPort {
	port := binary.BigEndian.Uint16(n[2:])
	if n.family() == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(n[4:])), port)
	}
	return netip.AddrPortFrom(addrWithZone([16]byte(n[8:]), binary.NativeEndian.Uint32(n[24:])), port)
}

func addrWithZone(addr [16]byte, link uint32) netip.Addr {
	a := netip.AddrFrom16(addr).Unmap()
	if link == 0 {
		return a
	}
	return a.WithZone(listen.ZoneName(int(link)))
}

// clientKey identifies a client of a listening socket by its address and the local address it sent to.
type clientKey struct {
	remote rawAddr
	local  pktInfo
}

// localAddr returns the address that the client sent to, with the listening socket's port.
func (c *clientKey) localAddr(bound netip.AddrPort) netip.AddrPort {
	switch {
	case c.local == (pktInfo{}):
		return bound
	case c.remote.family() == unix.AF_INET:
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(c.local[4:])), bound.Port())
	}
	return netip.AddrPortFrom(addrWithZone([16]byte(c.local[:]), binary.NativeEndian.Uint32(c.local[16:])), bound.Port())
}
