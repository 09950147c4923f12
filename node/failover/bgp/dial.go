package bgp

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
)

// receiveBufferSize leaves room for the rest of a message whose start stays unread; see socket.
const receiveBufferSize = 256 << 10

// OpenSocket starts a connection to a neighbor, and returns the non-blocking socket. It reads the password with readFile.
func OpenSocket(n *config.BGPNeighbor, readFile func(name string) ([]byte, error)) (*os.File, error) {
	password, err := readPassword(n, readFile)
	if err != nil {
		return nil, err
	}
	family := unix.AF_INET6
	if n.Addr.Addr().Is4() {
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	if err := connect(fd, n, password); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "BGP socket"), nil
}

func connect(fd int, n *config.BGPNeighbor, password []byte) error {
	level := unix.IPPROTO_IPV6
	ttlOption := unix.IPV6_UNICAST_HOPS
	if n.Addr.Addr().Is4() {
		level = unix.IPPROTO_IP
		ttlOption = unix.IP_TTL
	}
	err := errors.Join(
		unix.SetsockoptInt(fd, level, ttlOption, int(n.TTL)),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, receiveBufferSize),
	)
	if err != nil {
		return os.NewSyscallError("setsockopt", err)
	}
	if password != nil {
		if err := unix.SetsockoptTCPMD5Sig(fd, unix.IPPROTO_TCP, unix.TCP_MD5SIG, md5Option(n.Addr.Addr(), password)); err != nil {
			return fmt.Errorf("the kernel does not accept the TCP MD5 password: %w", err)
		}
	}
	if n.Source.IsValid() {
		if err := unix.Bind(fd, sockaddr(netip.AddrPortFrom(n.Source, 0))); err != nil {
			return fmt.Errorf("bind to %s: %w", n.Source, err)
		}
	}
	if err := unix.Connect(fd, sockaddr(n.Addr)); err != unix.EINPROGRESS {
		return err
	}
	return nil
}

func sockaddr(a netip.AddrPort) unix.Sockaddr {
	if a.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}

// md5Option returns the socket option that signs the segments to and from peer (RFC 2385).
func md5Option(peer netip.Addr, password []byte) *unix.TCPMD5Sig {
	option := &unix.TCPMD5Sig{Keylen: uint16(len(password))}
	copy(option.Key[:], password)
	// Data starts with the port. In sockaddr_in6, the flow information follows it.
	offset := binary.Size(uint16(0))
	option.Addr.Family = unix.AF_INET
	if peer.Is6() {
		offset += binary.Size(uint32(0))
		option.Addr.Family = unix.AF_INET6
	}
	copy(option.Addr.Data[offset:], peer.AsSlice())
	return option
}

// CheckPasswords returns an error if a password file of a bgp block, which may be nil, cannot be used.
func CheckPasswords(conf *config.BGP) error {
	if conf == nil {
		return nil
	}
	for i := range conf.Neighbors {
		n := &conf.Neighbors[i]
		if _, err := readPassword(n, config.ReadFile); err != nil {
			return n.Pos.Errorf("%v", err)
		}
	}
	return nil
}

// readPassword returns a neighbor's password, or nil if it has none.
func readPassword(n *config.BGPNeighbor, readFile func(string) ([]byte, error)) ([]byte, error) {
	if n.PasswordFile == "" {
		return nil, nil
	}
	text, err := readFile(n.PasswordFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the password file %q (%s)", n.PasswordFile, errno.Text(err))
	}
	password, err := parsePassword(text)
	if err != nil {
		return nil, fmt.Errorf("invalid password file %q: %w", n.PasswordFile, err)
	}
	return password, nil
}

func parsePassword(text []byte) ([]byte, error) {
	password := bytes.Trim(config.NormalizeFileText(text), " \t\r\n")
	switch {
	case len(password) == 0:
		return nil, errors.New("it is empty")
	case bytes.ContainsAny(password, "\r\n"):
		return nil, errors.New("it must have only one line")
	case len(password) > unix.TCP_MD5SIG_MAXKEYLEN:
		return nil, fmt.Errorf("the password is longer than %d bytes", unix.TCP_MD5SIG_MAXKEYLEN)
	}
	return password, nil
}
