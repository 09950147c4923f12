package quicserver

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	readBatchSize        = 32
	defaultBufferSize    = 4 << 20 // bytes in each of the send and receive buffers; 30 ms of traffic at 1 Gbit/s
	sendBufferWaitMillis = 10      // how long a sender waits for space in the socket buffer
)

// socketID is a socket's inode number, which is the same in all processes that share it.
type socketID uint64

// socket is a UDP socket. It implements listen.DatagramServer.
type socket struct {
	server *Server
	id     socketID
	addr   netip.AddrPort
	hasGSO atomic.Bool

	fdMu sync.RWMutex // keeps fd open during a system call
	fd   int          // -1 once closed

	socketState
}

func withFD(file *os.File, call func(fd int) error) (err error) {
	raw, rawErr := file.SyscallConn()
	if rawErr == nil {
		rawErr = raw.Control(func(fd uintptr) { err = call(int(fd)) })
	}
	return cmp.Or(rawErr, err)
}

func identifySocket(file *os.File) (socketID, error) {
	var stat unix.Stat_t
	err := withFD(file, func(fd int) error { return os.NewSyscallError("fstat", unix.Fstat(fd, &stat)) })
	return socketID(stat.Ino), err
}

func dupFD(fd int) (int, error) {
	dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	return dup, os.NewSyscallError("fcntl", err)
}

// newSocket duplicates file and sets the options that QUIC needs.
func newSocket(s *Server, file *os.File, id socketID, addr netip.AddrPort) (*socket, error) {
	k := &socket{server: s, id: id, addr: addr}
	err := withFD(file, func(fd int) (err error) {
		if err := setOptions(fd, addr.Addr()); err != nil {
			return err
		}
		k.fd, err = dupFD(fd)
		return err
	})
	if err != nil {
		return nil, err
	}
	setReceiveECN(k.fd, true)
	_, err = unix.GetsockoptInt(k.fd, unix.IPPROTO_UDP, unix.UDP_SEGMENT)
	k.hasGSO.Store(err == nil)
	return k, nil
}

// setOptions forbids IP fragmentation, as path MTU discovery requires. On a wildcard socket it also makes the kernel
// report each packet's destination address.
func setOptions(fd int, addr netip.Addr) error {
	err := unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
	level := unix.IPPROTO_IP
	packetInfo := unix.IP_PKTINFO
	if addr.Is6() {
		err = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE)
		level = unix.IPPROTO_IPV6
		packetInfo = unix.IPV6_RECVPKTINFO
	}
	if err == nil && addr.IsUnspecified() {
		err = unix.SetsockoptInt(fd, level, packetInfo, 1)
	}
	return os.NewSyscallError("setsockopt", err)
}

// setReceiveECN selects whether packets come with their ECN bits. QUIC works without them, so errors are ignored.
func setReceiveECN(fd int, on bool) {
	value := 0
	if on {
		value = 1
	}
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_RECVTOS, value)
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_RECVTCLASS, value)
}

// growBuffers raises the socket's buffers to the given sizes, where 0 is the default. It returns a warning if the system
// limits them.
func (k *socket) growBuffers(receive, send int) (warning string) {
	sysctls := ""
	for _, b := range []struct {
		option, forceOption, size int
		sysctl                    string
	}{
		{unix.SO_RCVBUF, unix.SO_RCVBUFFORCE, cmp.Or(receive, defaultBufferSize), "net.core.rmem_max"},
		{unix.SO_SNDBUF, unix.SO_SNDBUFFORCE, cmp.Or(send, defaultBufferSize), "net.core.wmem_max"},
	} {
		isSmall := func() bool {
			size, _ := unix.GetsockoptInt(k.fd, unix.SOL_SOCKET, b.option) // on error size is 0, which counts as too small
			return size/2 < b.size                                         // getsockopt reports twice the buffer size that was set
		}
		if isSmall() && unix.SetsockoptInt(k.fd, unix.SOL_SOCKET, b.forceOption, b.size) != nil {
			_ = unix.SetsockoptInt(k.fd, unix.SOL_SOCKET, b.option, b.size) // the resulting buffer size is checked below
		}
		if isSmall() {
			sysctls += fmt.Sprintf(" %s=%d", b.sysctl, b.size)
		}
	}
	if sysctls == "" {
		return ""
	}
	return fmt.Sprintf("the UDP buffers of %s are too small for HTTP/3, which can cause packet loss under load; "+
		"run \"sysctl -w%s\" and restart or upgrade weir", k.addr, sysctls)
}

func (k *socket) closeFD() {
	k.fdMu.Lock()
	defer k.fdMu.Unlock()
	_ = unix.Close(k.fd) // a UDP socket has nothing to flush, so a Close error does not matter
	k.fd = -1
}

// newPoller returns an epoll file that is readable whenever the socket is. The socket itself stays out of Go's
// netpoller, which would require O_NONBLOCK, a flag shared with other processes, and would wake up for every packet
// sent.
func (k *socket) newPoller() (*os.File, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	err = cmp.Or(unix.EpollCtl(fd, unix.EPOLL_CTL_ADD, k.fd, &unix.EpollEvent{Events: unix.EPOLLIN}), unix.SetNonblock(fd, true))
	if err != nil {
		return nil, errors.Join(os.NewSyscallError("epoll_ctl", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "quic poller"), nil
}

// readBatch holds the buffers for one recvmmsg call.
type readBatch struct {
	messages    [readBatchSize]unix.Mmsghdr
	iovecs      [readBatchSize]unix.Iovec
	senders     [readBatchSize]sockaddr
	controlMsgs [readBatchSize][96]byte
	packets     [readBatchSize]*packet
}

// prepare sets up entry i of the recvmmsg batch to receive a datagram into p.
func (b *readBatch) prepare(i int, p *packet) {
	b.packets[i] = p
	b.iovecs[i].Base = &p.data[0]
	b.iovecs[i].SetLen(len(p.data))
	h := &b.messages[i].Hdr
	*h = unix.Msghdr{Name: &b.senders[i][0], Namelen: uint32(len(b.senders[i])), Iov: &b.iovecs[i], Control: &b.controlMsgs[i][0]}
	h.SetIovlen(1)
	h.SetControllen(len(b.controlMsgs[i]))
}

// readLoop routes the socket's packets until stopped is set and the poller is closed.
func (k *socket) readLoop(poller syscall.RawConn, stopped *atomic.Bool) {
	b := &readBatch{}
	for i := range readBatchSize {
		b.prepare(i, newPacket())
	}
	_ = poller.Read(func(uintptr) bool { // the error is ignored: it only means that the poller was closed
		for n := readBatchSize; n == readBatchSize && !stopped.Load(); {
			n = k.receive(b)
			for i, p := range b.packets[:n] {
				p.remote = b.senders[i].addrPort()
				p.local = k.addr.Addr()
				p.tos = 0
				p.size = int(b.messages[i].Len)
				p.parseControl(b.controlMsgs[i][:b.messages[i].Hdr.Controllen])
				if k.server.route(k, p) {
					p = newPacket()
				}
				b.prepare(i, p)
			}
		}
		return false
	})
}

// receive reads the available packets into b without blocking and returns their number.
func (k *socket) receive(b *readBatch) int {
	k.fdMu.RLock()
	defer k.fdMu.RUnlock()
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVMMSG, uintptr(k.fd), uintptr(unsafe.Pointer(&b.messages[0])), readBatchSize, unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return 0
	}
	return int(n)
}

// appendSourceAddr appends the control message that makes a wildcard socket send from local.
func (k *socket) appendSourceAddr(oob []byte, local netip.Addr) []byte {
	if !k.addr.Addr().IsUnspecified() {
		return oob
	}
	return appendPacketInfo(oob, local)
}

// sendSegments sends the equal-sized datagrams in b, with one system call if GSO works. The control messages in oob
// give the datagram size.
func (k *socket) sendSegments(b, oob []byte, to netip.AddrPort, useGSO bool) error {
	if useGSO && k.hasGSO.Load() {
		err := k.send(b, oob, to)
		if errors.Is(err, unix.EIO) { // EIO means that the network device lacks checksum offload, which GSO needs
			k.hasGSO.Store(false)
		} else if !errors.Is(err, unix.EINVAL) { // older kernels return EINVAL if a segment exceeds the MTU
			return err
		}
	}
	size, oob := cutGSOSegmentSize(oob)
	for datagram := range slices.Chunk(b, cmp.Or(size, maxPacketSize)) {
		if err := k.send(datagram, oob, to); err != nil && !errors.Is(err, unix.EINVAL) { // that is IPv6's error for a missing address
			return err
		}
	}
	return nil
}

// send calls sendmsg. If local buffers are full, or the link, the route or the local address is missing, it drops the packet and returns
// nil, because an error would close the QUIC connection.
func (k *socket) send(b, oob []byte, to netip.AddrPort) error {
	var name sockaddr
	name.set(to, k.addr.Addr().Is4())
	iovec := unix.Iovec{Base: unsafe.SliceData(b)}
	iovec.SetLen(len(b))
	h := unix.Msghdr{Name: &name[0], Namelen: uint32(len(name)), Iov: &iovec, Control: unsafe.SliceData(oob)}
	h.SetIovlen(1)
	h.SetControllen(len(oob))
	k.fdMu.RLock()
	defer k.fdMu.RUnlock()
	if k.fd < 0 {
		return net.ErrClosed
	}
	for waited := false; ; waited = true {
		_, _, errno := unix.RawSyscall(unix.SYS_SENDMSG, uintptr(k.fd), uintptr(unsafe.Pointer(&h)), unix.MSG_DONTWAIT)
		switch {
		case errno == unix.EAGAIN && !waited:
			// Wait for buffer space; the next sendmsg reports any error.
			_, _ = unix.Poll([]unix.PollFd{{Fd: int32(k.fd), Events: unix.POLLOUT}}, sendBufferWaitMillis)
		case errno == 0, errno == unix.EAGAIN, errno == unix.ENOBUFS, errno == unix.EPERM: // EPERM means that a firewall dropped the packet
			return nil
		case errno == unix.ENETUNREACH, errno == unix.ENETDOWN, errno == unix.EHOSTUNREACH, errno == unix.EADDRNOTAVAIL:
			return nil
		default:
			return os.NewSyscallError("sendmsg", errno)
		}
	}
}
