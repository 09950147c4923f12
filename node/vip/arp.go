package vip

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/netif"
)

// arpConn is the netif.ProbeConn for IPv4 (RFC 826, RFC 5227): a packet socket that receives only ARP.
//
// It builds frames itself because github.com/mdlayher/arp cannot put a connectivityRank in a frame's padding, cannot
// send an announcement for another machine's MAC address, and refuses an interface without an IPv4 address.
type arpConn struct {
	file *os.File
	mac  net.HardwareAddr
}

// An ARP frame consists of the Ethernet header, eight bytes of types and operation, then the sender and the target,
// each as a MAC address and an IPv4 address.
const (
	ethernetHeaderLen = 14
	arpFrameSize      = ethernetHeaderLen + 28
	arpRequest        = 1
	arpReply          = 2
)

func openARP(l netif.Interface) (netif.ProbeConn, error) {
	mac, err := net.ParseMAC(l.MAC)
	if err != nil {
		return nil, err
	}
	protocol := binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, unix.ETH_P_ARP))
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(protocol))
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	a := &arpConn{os.NewFile(uintptr(fd), "arp"), mac}
	if err := unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: l.Index}); err != nil {
		a.Close()
		return nil, os.NewSyscallError("bind", err)
	}
	return a, nil
}

func (a *arpConn) Receive() (netif.ProbeMessage, error) {
	b := make([]byte, 2*arpFrameSize)
	for {
		n, err := a.file.Read(b)
		if err != nil {
			return netif.ProbeMessage{}, err
		}
		if msg, ok := parseARP(b[:n]); ok {
			return msg, nil
		}
	}
}

// parseARP parses an ARP frame. A request from 0.0.0.0 is a probe from a host that holds or is about to acquire the
// address.
func parseARP(b []byte) (netif.ProbeMessage, bool) {
	if len(b) < arpFrameSize {
		return netif.ProbeMessage{}, false
	}
	operation := binary.BigEndian.Uint16(b[ethernetHeaderLen+6:])
	sender := b[ethernetHeaderLen+8:]
	target := b[ethernetHeaderLen+18:]
	msg := netif.ProbeMessage{Addr: netip.AddrFrom4([4]byte(sender[6:10]))}
	msg.MAC = net.HardwareAddr(sender[:6]).String()
	isGratuitous := [4]byte(sender[6:10]) == [4]byte(target[6:10])
	msg.IsReply = operation == arpReply && !isGratuitous
	if msg.Addr.IsUnspecified() && operation == arpRequest {
		msg.Addr = netip.AddrFrom4([4]byte(target[6:10]))
		msg.IsProbe = true
		msg.Rank = decodeRank(b[arpFrameSize:])
	}
	return msg, true
}

// buildFrame builds a broadcast ARP frame.
func (a *arpConn) buildFrame(operation uint16, mac net.HardwareAddr, sender, target netip.Addr) []byte {
	b := make([]byte, 0, arpFrameSize)
	b = append(b, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff)
	b = append(b, a.mac...)
	b = binary.BigEndian.AppendUint16(b, unix.ETH_P_ARP)
	b = append(b, 0, 1, 8, 0, 6, 4) // Ethernet, IPv4, and their address lengths
	b = binary.BigEndian.AppendUint16(b, operation)
	b = append(append(b, mac...), sender.AsSlice()...)
	if operation == arpReply {
		return append(append(b, mac...), target.AsSlice()...)
	}
	return append(append(b, 0, 0, 0, 0, 0, 0), target.AsSlice()...)
}

// Probe sends an ARP probe, which updates no ARP cache. The frame's padding, which other hosts ignore, carries rank, which
// weir nodes use to decide who gets a contested virtual IP.
func (a *arpConn) Probe(addr netip.Addr, rank uint8) error {
	_, err := a.file.Write(append(a.buildFrame(arpRequest, a.mac, netip.IPv4Unspecified(), addr), encodeRank(rank)...))
	return err
}

func (a *arpConn) Solicit(target, source netip.Addr, mac net.HardwareAddr) error {
	frame := a.buildFrame(arpRequest, a.mac, source, target)
	copy(frame, mac)
	_, err := a.file.Write(frame)
	return err
}

// Announce sends a gratuitous ARP as both a request and a reply, because some hosts accept only one form.
func (a *arpConn) Announce(addr netip.Addr, mac net.HardwareAddr) error {
	if mac == nil {
		mac = a.mac
	}
	if _, err := a.file.Write(a.buildFrame(arpRequest, mac, addr, addr)); err != nil {
		return err
	}
	_, err := a.file.Write(a.buildFrame(arpReply, mac, addr, addr))
	return err
}

func (a *arpConn) Close() { _ = a.file.Close() }
