package vip

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/ndp"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
)

// ndpConn is the netif.ProbeConn for IPv6 (neighbor discovery, RFC 4861).
type ndpConn struct {
	packetSocket // for the MAC address and for unicast probes
	linkLocal    netip.Addr
	conn         *ndp.Conn
	joinedGroups map[netip.Addr]bool
}

func openNDP(l netif.Interface) (netif.ProbeConn, error) {
	iface, err := net.InterfaceByIndex(l.Index)
	if err != nil {
		return nil, err
	}
	socket, err := openPacketSocket(l, 0)
	if err != nil {
		return nil, err
	}
	conn, linkLocal, err := ndp.Listen(iface, ndp.LinkLocal)
	if err != nil {
		socket.Close()
		return nil, err
	}
	return &ndpConn{packetSocket: socket, linkLocal: linkLocal, conn: conn, joinedGroups: map[netip.Addr]bool{}}, nil
}

func (n *ndpConn) Receive() (netif.ProbeMessage, error) {
	for {
		message, _, _, err := n.conn.ReadFrom()
		if err != nil {
			return netif.ProbeMessage{}, err
		}
		if msg, ok := parseNDP(message); ok {
			return msg, nil
		}
	}
}

// parseNDP parses a neighbor discovery message. A solicitation with a nonce is a probe from a host that holds or
// is about to acquire the address (RFC 7527). Clients send no nonce.
func parseNDP(message ndp.Message) (msg netif.ProbeMessage, ok bool) {
	var options []ndp.Option
	switch m := message.(type) {
	case *ndp.NeighborAdvertisement:
		msg.Addr = m.TargetAddress
		msg.IsReply = m.Solicited
		options = m.Options
	case *ndp.NeighborSolicitation:
		msg.Addr = m.TargetAddress
		options = m.Options
		msg.IsProbe = slices.ContainsFunc(options, func(o ndp.Option) bool { return o.Code() == nonceOption })
		if !msg.IsProbe {
			return msg, false
		}
	}
	for _, o := range options {
		switch o := o.(type) {
		case *ndp.LinkLayerAddress:
			msg.MAC = o.Addr.String()
		case *ndp.Nonce:
			value, _ := hex.DecodeString(o.String()) // package ndp exposes the nonce only as a hex string
			msg.Payload = decodePayload(value)
		}
	}
	return msg, msg.MAC != ""
}

const nonceOption = 14 // NDP option type

func (n *ndpConn) Probe(a netip.Addr, mac net.HardwareAddr, payload netif.ProbePayload) error {
	group, err := ndp.SolicitedNodeMulticast(a)
	if err != nil {
		return err
	}
	if !n.joinedGroups[group] { // join the multicast group to receive other hosts' NDP probes for this IP
		n.joinedGroups[group] = n.conn.JoinGroup(group) == nil
	}
	return n.solicit(a, mac, &ndp.RawOption{Type: nonceOption, Length: 2, Value: encodePayload(payload)})
}

func (n *ndpConn) Solicit(target, _ netip.Addr, _ net.HardwareAddr) error {
	return n.solicit(target, nil)
}

// solicit always uses the target's multicast group, because only then must the reply have a MAC address (RFC 4861, 7.2.4). Unless to is
// nil, the frame goes only to that MAC address (RFC 6085).
func (n *ndpConn) solicit(target netip.Addr, to net.HardwareAddr, extra ...ndp.Option) error {
	group, err := ndp.SolicitedNodeMulticast(target)
	if err != nil {
		return err
	}
	mac, err := n.currentMAC()
	if err != nil {
		return err
	}
	options := append([]ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: mac}}, extra...)
	message := &ndp.NeighborSolicitation{TargetAddress: target, Options: options}
	if to == nil {
		return n.send(message, group)
	}
	packet, err := encodeNDP(message, n.linkLocal, group)
	if err != nil {
		return err
	}
	_, err = n.file.Write(slices.Concat(to, mac, binary.BigEndian.AppendUint16(nil, unix.ETH_P_IPV6), packet))
	return err
}

// encodeNDP returns the IPv6 packet for a message.
func encodeNDP(message ndp.Message, source, destination netip.Addr) ([]byte, error) {
	body, err := ndp.MarshalMessageChecksum(message, source, destination)
	if err != nil {
		return nil, err
	}
	header := []byte{6 << 4, 0, 0, 0} // version, traffic class, flow label
	header = binary.BigEndian.AppendUint16(header, uint16(len(body)))
	header = append(header, unix.IPPROTO_ICMPV6, ndp.HopLimit)
	return slices.Concat(header, source.AsSlice(), destination.AsSlice(), body), nil
}

func (n *ndpConn) Announce(a netip.Addr, mac net.HardwareAddr, _ netif.AnnouncementForm) error {
	if mac == nil {
		var err error
		mac, err = n.currentMAC()
		if err != nil {
			return err
		}
	}
	options := []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: mac}}
	return n.send(&ndp.NeighborAdvertisement{Override: true, TargetAddress: a, Options: options}, netip.IPv6LinkLocalAllNodes())
}

// send closes the socket if its link-local address is gone, so that it is opened again. An interface that comes up with another MAC
// address gets another link-local address.
func (n *ndpConn) send(message ndp.Message, to netip.Addr) error {
	err := n.conn.WriteTo(message, nil, to)
	if errors.Is(err, unix.EINVAL) {
		n.Close()
	}
	return err
}

func (n *ndpConn) Close() {
	_ = n.conn.Close()
	n.packetSocket.Close()
}
