package vip

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
)

// arpConn is the netif.ProbeConn for IPv4 (RFC 826, RFC 5227): a packet socket that receives only ARP.
//
// It builds frames itself because github.com/mdlayher/arp cannot put a payload in a frame's padding, cannot
// send an announcement for another machine's MAC address, and refuses an interface without an IPv4 address.
type arpConn struct{ packetSocket }

// An ARP frame consists of the Ethernet header, eight bytes of types and operation, then the sender and the target,
// each as a MAC address and an IPv4 address.
const (
	ethernetHeaderLen = 14
	arpFrameSize      = ethernetHeaderLen + 28
	arpRequest        = 1
	arpReply          = 2
)

func openARP(l netif.Interface) (netif.ProbeConn, error) {
	socket, err := openPacketSocket(l, unix.ETH_P_ARP)
	if err != nil {
		return nil, err
	}
	return &arpConn{packetSocket: socket}, nil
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
		msg.Payload = decodePayload(b[arpFrameSize:])
	}
	return msg, true
}

// arpFrame is an ARP frame to be sent.
type arpFrame struct {
	operation      uint16
	destination    net.HardwareAddr // nil for a broadcast
	senderMAC      net.HardwareAddr // nil for this machine's
	sender, target netip.Addr
	padding        []byte
}

// encode returns the frame as a machine with the MAC address source sends it.
func (f arpFrame) encode(source net.HardwareAddr) []byte {
	if f.senderMAC == nil {
		f.senderMAC = source
	}
	targetMAC := make(net.HardwareAddr, macLen)
	if f.operation == arpReply {
		targetMAC = f.senderMAC
	}
	b := make([]byte, 0, arpFrameSize)
	b = append(b, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff)
	copy(b, f.destination)
	b = append(b, source...)
	b = binary.BigEndian.AppendUint16(b, unix.ETH_P_ARP)
	b = append(b, 0, 1, 8, 0, macLen, 4) // Ethernet, IPv4, and their address lengths
	b = binary.BigEndian.AppendUint16(b, f.operation)
	return slices.Concat(b, f.senderMAC, f.sender.AsSlice(), targetMAC, f.target.AsSlice(), f.padding)
}

func (a *arpConn) send(frame arpFrame) error {
	source, err := a.currentMAC()
	if err != nil {
		return err
	}
	_, err = a.file.Write(frame.encode(source))
	return err
}

// Probe sends an ARP probe, which updates no ARP cache. The frame's padding, which other hosts ignore, carries the payload.
func (a *arpConn) Probe(addr netip.Addr, mac net.HardwareAddr, payload netif.ProbePayload) error {
	return a.send(arpFrame{
		operation:   arpRequest,
		destination: mac,
		sender:      netip.IPv4Unspecified(),
		target:      addr,
		padding:     encodePayload(payload),
	})
}

func (a *arpConn) Solicit(target, source netip.Addr, mac net.HardwareAddr) error {
	return a.send(arpFrame{operation: arpRequest, destination: mac, sender: source, target: target})
}

// Announce sends a gratuitous ARP.
func (a *arpConn) Announce(addr netip.Addr, mac net.HardwareAddr, form netif.AnnouncementForm) error {
	frame := arpFrame{operation: arpRequest, senderMAC: mac, sender: addr, target: addr}
	if form == netif.AsReply {
		frame.operation = arpReply
	}
	return a.send(frame)
}
