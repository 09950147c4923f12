package nft

import (
	"encoding/binary"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Conn is a netlink socket that opens at its first use. It stays open, because closing one makes all transactions wait until the kernel
// has freed the replaced rules. It is not safe for concurrent use.
type Conn struct {
	socket *os.File
}

// request sends messages, and returns the first error. The kernel handles them during the write.
func (c *Conn) request(messages []byte) (first error) {
	if c.socket == nil {
		fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
		if err != nil {
			return err
		}
		c.socket = os.NewFile(uintptr(fd), "nftables")
	}
	fd := int(c.socket.Fd())
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, max(len(messages), 1<<16)) // otherwise the limit is about 200 kB
	if _, err := unix.Write(fd, messages); err != nil {
		return err
	}
	for {
		var response [unix.SizeofNlMsghdr + unix.SizeofNlMsgerr]byte
		_, _, err := unix.Recvfrom(fd, response[:], unix.MSG_DONTWAIT)
		switch {
		case err == unix.EAGAIN:
			return first
		case err != nil: // responses may be left
			c.Close()
			return err
		case first == nil && binary.NativeEndian.Uint16(response[4:]) == unix.NLMSG_ERROR:
			first = syscall.Errno(-int32(binary.NativeEndian.Uint32(response[unix.SizeofNlMsghdr:])))
		}
	}
}

// Close closes the socket. The next use opens another.
func (c *Conn) Close() {
	_ = c.socket.Close() // it may be nil
	c.socket = nil
}
