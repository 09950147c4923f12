package datagram

import (
	"encoding/binary"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/lb/listen"
)

const (
	batchSize        = 32
	datagramSlotSize = 1 << 16 // buffer bytes per datagram in a batch; larger than any datagram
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
	controlMsgSize    = int(unsafe.Sizeof(controlMsg{}))
)

func (c *controlMsg) bytes() *[controlMsgSize]byte { return (*[controlMsgSize]byte)(unsafe.Pointer(c)) }

// messageBatch holds the buffers for one recvmmsg or sendmmsg call. A batch for client datagrams also receives addresses and
// control messages.
type messageBatch struct {
	fromClients bool
	messages    [batchSize]unix.Mmsghdr
	iovecs      [batchSize]unix.Iovec
	rawAddrs    [batchSize]rawAddr
	controlMsgs [batchSize]controlMsg
	senders     [batchSize]clientKey // source of each received datagram; set only if fromClients is true
	buf         []byte
}

// newMessageBatch maps its buffer directly, so a page uses memory only once a datagram has been written to it.
func newMessageBatch(clients bool) (*messageBatch, error) {
	buf, err := unix.Mmap(-1, 0, batchSize*datagramSlotSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, err
	}
	_ = unix.Madvise(buf, unix.MADV_NOHUGEPAGE) // fails on kernels without huge pages
	b := &messageBatch{fromClients: clients, buf: buf}
	b.reset(batchSize)
	return b, nil
}

func (b *messageBatch) free() error { return unix.Munmap(b.buf) }

// reset prepares the first n messages for receiving.
func (b *messageBatch) reset(n int) {
	for i := range n {
		b.iovecs[i].Base = &b.buf[i*datagramSlotSize]
		b.iovecs[i].SetLen(datagramSlotSize)
		m := &b.messages[i].Hdr
		*m = unix.Msghdr{Iov: &b.iovecs[i]}
		m.SetIovlen(1)
		if b.fromClients {
			m.Name = &b.rawAddrs[i][0]
			m.Namelen = uint32(len(b.rawAddrs[i]))
			m.Control = &b.controlMsgs[i].bytes()[0]
			m.SetControllen(controlMsgSize)
		}
	}
}

// receive reads the available datagrams into b.messages[i:]. If the argument one is true, it reads a single datagram
// without the sender's address, which is cheaper.
func (b *messageBatch) receive(fd, i int, one bool) (n int, err error) {
	if one {
		n, err = rawSyscall(unix.SYS_RECVFROM, fd, unsafe.Pointer(b.iovecs[i].Base), datagramSlotSize)
		if err != nil {
			return 0, err
		}
		b.messages[i].Len = uint32(n)
		return 1, nil
	}
	n, err = mmsg(unix.SYS_RECVMMSG, fd, b.messages[i:])
	if b.fromClients {
		for k := range n {
			b.senders[i+k] = b.sender(i + k)
		}
	}
	return n, err
}

// send sends messages and returns how many the kernel accepted before the first error. It does not use UDP_SEGMENT,
// which would save a third of the udp-burst benchmark, because some kernels reportedly corrupt such datagrams silently.
func send(fd int, messages []unix.Mmsghdr) (n int, err error) {
	n, err = mmsg(unix.SYS_SENDMMSG, fd, messages)
	if err != unix.EAGAIN {
		return n, err
	}
	// The send buffer is full, which does not last long, so wait up to 10 ms. Incoming datagrams queue in their sockets
	// meanwhile.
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
func (b *messageBatch) data(i int) []byte {
	return unsafe.Slice(b.iovecs[i].Base, int(b.messages[i].Len))
}

// prepareSendToUpstream readies received message i for sending on a connected socket.
func (b *messageBatch) prepareSendToUpstream(i int) {
	m := &b.messages[i]
	m.Hdr.Name = nil
	m.Hdr.Namelen = 0
	m.Hdr.Control = nil
	m.Hdr.SetControllen(0)
	b.iovecs[i].SetLen(int(m.Len))
}

// prepareSendToClient readies received message i for sending to a client.
func (b *messageBatch) prepareSendToClient(i int, to *clientKey) {
	m := &b.messages[i]
	m.Hdr.Name = &to.remote[0]
	m.Hdr.Namelen = to.remote.size()
	b.iovecs[i].SetLen(int(m.Len))
	if to.local == (pktInfo{}) {
		return
	}
	level := unix.IPPROTO_IP
	kind := unix.IP_PKTINFO
	size := unix.SizeofInet4Pktinfo
	if to.remote.family() == unix.AF_INET6 {
		level = unix.IPPROTO_IPV6
		kind = unix.IPV6_PKTINFO
		size = unix.SizeofInet6Pktinfo
	}
	c := &b.controlMsgs[i]
	header := (*unix.Cmsghdr)(unsafe.Pointer(c))
	header.Level = int32(level)
	header.Type = int32(kind)
	header.SetLen(unix.CmsgLen(size))
	copy(c.bytes()[controlHeaderSize:], to.local[:size])
	m.Hdr.Control = &c.bytes()[0]
	m.Hdr.SetControllen(unix.CmsgSpace(size))
}

func (b *messageBatch) sender(i int) (c clientKey) {
	c.remote = b.rawAddrs[i]
	if b.messages[i].Hdr.Controllen == 0 {
		return c
	}
	payload := b.controlMsgs[i].bytes()[controlHeaderSize:]
	switch (*unix.Cmsghdr)(unsafe.Pointer(&b.controlMsgs[i])).Level {
	case unix.IPPROTO_IP:
		copy(c.local[4:8], payload[4:8]) // keep only in_pktinfo's local address (ipi_spec_dst); the kernel picks the interface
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

// address converts n to a netip.AddrPort. IPv4-mapped IPv6 addresses become IPv4.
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
	return a.WithZone(listen.IPv6ZoneName(int(link)))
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
