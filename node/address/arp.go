package address

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// arp is a wire for IPv4 (RFC 826, RFC 5227): a packet socket that gets nothing but ARP.
type arp struct {
	file *os.File
	mac  net.HardwareAddr
}

// An ARP packet of Ethernet: the frame's head, then eight bytes that say what it is about, then sender and target, each as
// hardware address and IPv4 address.
const (
	arpHead    = 14
	arpSize    = arpHead + 28
	arpRequest = 1
	arpReply   = 2
)

func openARP(l link) (wire, error) {
	mac, err := net.ParseMAC(l.mac)
	if err != nil {
		return nil, err
	}
	protocol := binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, unix.ETH_P_ARP))
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(protocol))
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	a := &arp{os.NewFile(uintptr(fd), "arp"), mac}
	if err := unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: l.index}); err != nil {
		a.close()
		return nil, os.NewSyscallError("bind", err)
	}
	return a, nil
}

func (a *arp) next() (word, error) {
	b := make([]byte, 2*arpSize)
	for {
		n, err := a.file.Read(b)
		if err != nil {
			return word{}, err
		}
		if said, ok := parseARP(b[:n]); ok {
			return said, nil
		}
	}
}

// parseARP tells what a packet says. A question from 0.0.0.0 is that of somebody who is about to take the address.
func parseARP(b []byte) (word, bool) {
	if len(b) < arpSize {
		return word{}, false
	}
	operation, sender, target := binary.BigEndian.Uint16(b[arpHead+6:]), b[arpHead+8:], b[arpHead+18:]
	said := word{addr: netip.AddrFrom4([4]byte(sender[6:10]))}
	said.mac = net.HardwareAddr(sender[:6]).String()
	if said.addr.IsUnspecified() && operation == arpRequest {
		said.addr, said.probes, said.rank = netip.AddrFrom4([4]byte(target[6:10])), true, decodeRank(b[arpSize:])
	}
	return said, true
}

// packet makes a frame for everybody.
func (a *arp) packet(operation uint16, mac net.HardwareAddr, sender, target netip.Addr) []byte {
	b := make([]byte, 0, arpSize)
	b = append(b, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff)
	b = append(b, a.mac...)
	b = binary.BigEndian.AppendUint16(b, unix.ETH_P_ARP)
	b = append(b, 0, 1, 8, 0, 6, 4) // Ethernet and IPv4, with the lengths of their addresses
	b = binary.BigEndian.AppendUint16(b, operation)
	b = append(append(b, mac...), sender.AsSlice()...)
	if operation == arpReply {
		return append(append(b, mac...), target.AsSlice()...)
	}
	return append(append(b, 0, 0, 0, 0, 0, 0), target.AsSlice()...)
}

// ask sends a probe, which changes nobody's memory. The rank goes into the frame's padding, which others ignore.
func (a *arp) ask(addr netip.Addr, r rank) error {
	_, err := a.file.Write(append(a.packet(arpRequest, a.mac, netip.IPv4Unspecified(), addr), r.encode()...))
	return err
}

// tell announces in both forms, since some machines heed only one.
func (a *arp) tell(addr netip.Addr, mac net.HardwareAddr) error {
	if mac == nil {
		mac = a.mac
	}
	if _, err := a.file.Write(a.packet(arpRequest, mac, addr, addr)); err != nil {
		return err
	}
	_, err := a.file.Write(a.packet(arpReply, mac, addr, addr))
	return err
}

func (a *arp) close() { _ = a.file.Close() }
