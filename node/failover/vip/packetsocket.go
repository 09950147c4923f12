package vip

import (
	"encoding/binary"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
)

// packetSocket is a packet(7) socket that is bound to one Ethernet interface.
type packetSocket struct{ file *os.File }

// openPacketSocket opens a socket that receives the frames of one EtherType, or none if that is 0.
func openPacketSocket(l netif.Interface, etherType uint16) (packetSocket, error) {
	if _, err := net.ParseMAC(l.MAC); err != nil {
		return packetSocket{}, err
	}
	protocol := binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, etherType))
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(protocol))
	if err != nil {
		return packetSocket{}, os.NewSyscallError("socket", err)
	}
	s := packetSocket{file: os.NewFile(uintptr(fd), "packet socket")}
	if err := unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: l.Index}); err != nil {
		s.Close()
		return packetSocket{}, os.NewSyscallError("bind", err)
	}
	return s, nil
}

// currentMAC returns the interface's MAC address. Call it for each packet: the address changes when a bond with fail_over_mac=active
// fails over, and a packet with the former one would make its receivers send there.
func (s packetSocket) currentMAC() (net.HardwareAddr, error) {
	raw, err := s.file.SyscallConn()
	if err != nil {
		return nil, err
	}
	var name unix.Sockaddr
	var nameErr error
	if err := raw.Control(func(fd uintptr) { name, nameErr = unix.Getsockname(int(fd)) }); err != nil {
		return nil, err
	}
	if nameErr != nil {
		return nil, os.NewSyscallError("getsockname", nameErr)
	}
	link, ok := name.(*unix.SockaddrLinklayer)
	if !ok || link.Halen != macLen {
		return nil, unix.ENODEV // the interface is gone, or is not Ethernet
	}
	return link.Addr[:macLen], nil
}

// macLen is the length of an Ethernet address.
const macLen = 6

// MAC implements netif.ProbeConn.
func (s packetSocket) MAC() string {
	mac, _ := s.currentMAC()
	return mac.String()
}

// IsLocalMAC implements netif.ProbeConn. It reports false if the interfaces cannot be listed.
func (packetSocket) IsLocalMAC(mac string) bool {
	interfaces, _ := net.Interfaces()
	return slices.ContainsFunc(interfaces, func(l net.Interface) bool { return l.HardwareAddr.String() == mac })
}

// Close closes the socket.
func (s packetSocket) Close() { _ = s.file.Close() }
