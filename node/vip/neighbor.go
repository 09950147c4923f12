package vip

import (
	"encoding/hex"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/ndp"
)

// ndpConn is the probeConn for IPv6 (neighbor discovery, RFC 4861).
type ndpConn struct {
	conn         *ndp.Conn
	mac          net.HardwareAddr
	joinedGroups map[netip.Addr]bool
}

func openNDP(l netInterface) (probeConn, error) {
	mac, err := net.ParseMAC(l.mac)
	if err != nil {
		return nil, err
	}
	iface, err := net.InterfaceByIndex(l.index)
	if err != nil {
		return nil, err
	}
	conn, _, err := ndp.Listen(iface, ndp.LinkLocal)
	if err != nil {
		return nil, err
	}
	return &ndpConn{conn, mac, map[netip.Addr]bool{}}, nil
}

func (n *ndpConn) receive() (probeMessage, error) {
	for {
		message, _, _, err := n.conn.ReadFrom()
		if err != nil {
			return probeMessage{}, err
		}
		if msg, ok := parseNDP(message); ok {
			return msg, nil
		}
	}
}

// parseNDP parses a neighbor discovery message. A solicitation with a nonce is a probe from a host that holds or
// is about to acquire the address (RFC 7527). Clients send no nonce.
func parseNDP(message ndp.Message) (msg probeMessage, ok bool) {
	var options []ndp.Option
	switch m := message.(type) {
	case *ndp.NeighborAdvertisement:
		msg.addr = m.TargetAddress
		options = m.Options
	case *ndp.NeighborSolicitation:
		msg.addr = m.TargetAddress
		options = m.Options
		msg.isProbe = slices.ContainsFunc(options, func(o ndp.Option) bool { return o.Code() == nonceOption })
		if !msg.isProbe {
			return msg, false
		}
	}
	for _, o := range options {
		switch o := o.(type) {
		case *ndp.LinkLayerAddress:
			msg.mac = o.Addr.String()
		case *ndp.Nonce:
			value, _ := hex.DecodeString(o.String()) // package ndp exposes the nonce only as a hex string
			msg.rank = decodeRank(value)
		}
	}
	return msg, msg.mac != ""
}

const nonceOption = 14 // NDP option type

func (n *ndpConn) probe(a netip.Addr, r connectivityRank) error {
	group, err := ndp.SolicitedNodeMulticast(a)
	if err != nil {
		return err
	}
	if !n.joinedGroups[group] { // join the multicast group to receive other hosts' NDP probes for this IP
		n.joinedGroups[group] = n.conn.JoinGroup(group) == nil
	}
	return n.conn.WriteTo(&ndp.NeighborSolicitation{
		TargetAddress: a,
		Options: []ndp.Option{
			&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: n.mac}, &ndp.RawOption{Type: nonceOption, Length: 1, Value: r.encode()},
		},
	}, nil, group)
}

func (n *ndpConn) announce(a netip.Addr, mac net.HardwareAddr) error {
	if mac == nil {
		mac = n.mac
	}
	return n.conn.WriteTo(&ndp.NeighborAdvertisement{
		Override: true, TargetAddress: a, Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: mac}},
	}, nil, netip.IPv6LinkLocalAllNodes())
}

func (n *ndpConn) close() { _ = n.conn.Close() }
