package nft

import (
	"encoding/binary"
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/task"
)

// Conn has the netlink sockets, which open at their first use. They stay open, because closing one makes all transactions wait until the
// kernel has freed the replaced rules. It is not safe for concurrent use.
type Conn struct {
	transactions, queries *os.File
	renewals              *os.File   // see RenewalPriority
	pending               chan error // the result of a transaction that has outlasted commitTimeout
	hasFailedLate         bool
}

// commitTimeout is how long a caller waits for a transaction. Another program's may hold the kernel's lock for many seconds.
const commitTimeout = 500 * time.Millisecond

// The errors of a transaction that waits for the kernel's lock.
var (
	ErrPending = errors.New("another program is changing nftables, so the change is delayed")
	ErrBusy    = errors.New("another program is changing nftables") // the transaction was not sent, because one is pending
)

// IsWaiting reports whether err is ErrPending or ErrBusy.
func IsWaiting(err error) bool { return errors.Is(err, ErrPending) || errors.Is(err, ErrBusy) }

func openOnce(socket **os.File, domain, kind, protocol int) (fd int, err error) {
	if *socket == nil {
		fd, err := unix.Socket(domain, kind|unix.SOCK_CLOEXEC, protocol)
		if err != nil {
			return -1, os.NewSyscallError("socket", err)
		}
		*socket = os.NewFile(uintptr(fd), "nftables")
	}
	return int((*socket).Fd()), nil
}

// IsIdle reports whether no transaction is pending.
func (c *Conn) IsIdle() bool {
	select {
	case err := <-c.pending:
		c.pending = nil
		c.hasFailedLate = c.hasFailedLate || err != nil
	default:
	}
	return c.pending == nil
}

// HasFailedLate reports whether a transaction has failed after ErrPending, since the last call.
func (c *Conn) HasFailedLate() bool {
	hasFailed := c.IsIdle() && c.hasFailedLate
	c.hasFailedLate = c.hasFailedLate && !hasFailed
	return hasFailed
}

func (c *Conn) commit(messages []byte) error {
	if !c.IsIdle() {
		return ErrBusy
	}
	fd, err := openOnce(&c.transactions, unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_NETFILTER)
	if err != nil {
		return err
	}
	result := make(chan error, 1)
	var tasks *task.Supervisor // the privileged process has none
	go func() {
		result <- tasks.Run("nftables transaction", func() error {
			_, err := exchange(fd, messages)
			return err
		})
	}()
	select {
	case err := <-result:
		return err
	case <-time.After(commitTimeout):
		c.pending = result
		return ErrPending
	}
}

// query returns the attributes of the response to a message. The kernel needs no lock for that.
func (c *Conn) query(message []byte) ([]byte, error) {
	fd, err := openOnce(&c.queries, unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, err
	}
	return exchange(fd, message)
}

// exchange sends messages, and returns the attributes of the last response and the first error. The kernel handles them during the write.
func exchange(fd int, messages []byte) (attrs []byte, first error) {
	const headerLen = unix.SizeofNlMsghdr + 4                                                   // with a struct nfgenmsg
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, max(len(messages), 1<<16)) // otherwise the limit is about 200 kB
	if _, err := unix.Write(fd, messages); err != nil {
		return nil, err
	}
	for {
		response := make([]byte, 512)
		n, _, err := unix.Recvfrom(fd, response, unix.MSG_DONTWAIT)
		switch {
		case err == unix.EAGAIN:
			return attrs, first
		case err == unix.ENOBUFS: // so many errors that some were dropped
			first = errors.Join(first, err)
		case err != nil:
			return nil, err
		case binary.NativeEndian.Uint16(response[4:]) != unix.NLMSG_ERROR:
			attrs = response[min(headerLen, n):n]
		case first == nil:
			first = syscall.Errno(-int32(binary.NativeEndian.Uint32(response[unix.SizeofNlMsghdr:])))
		}
	}
}

// RenewalPriority is the priority of the packets of Renew, which no other program gives to its own. A rule that extends a lease for
// these packets needs no transaction. Those would wait for other programs, fill the audit log, and make "nft list" start again.
const RenewalPriority = 0x7765_0000

// Renew sends a packet with RenewalPriority to the loopback interface. It needs CAP_NET_RAW. The kernel usually handles the packet during
// the call.
func (c *Conn) Renew(etherType uint16, packet []byte) error {
	fd, err := openOnce(&c.renewals, unix.AF_PACKET, unix.SOCK_DGRAM, 0) // it receives nothing
	if err != nil {
		return err
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, RenewalPriority); err != nil {
		return os.NewSyscallError("setsockopt(SO_PRIORITY)", err)
	}
	const loopbackIndex, macLen = 1, 6
	protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, etherType))
	to := &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: loopbackIndex, Halen: macLen}
	return os.NewSyscallError("sendto", unix.Sendto(fd, packet, unix.MSG_DONTWAIT, to))
}

// Close closes the sockets. The next use opens others.
func (c *Conn) Close() {
	old := *c
	*c = Conn{}
	closeAll := func() {
		for _, socket := range []*os.File{old.transactions, old.queries, old.renewals} {
			_ = socket.Close() // it may be nil
		}
	}
	if old.IsIdle() {
		closeAll()
		return
	}
	var tasks *task.Supervisor
	go tasks.Do("nftables transaction", func() {
		<-old.pending
		closeAll()
	})
}
