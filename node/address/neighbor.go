package address

import (
	"encoding/hex"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/ndp"
)

// ndpConn is the probeConn for IPv6 (neighbor discovery, RFC 4861).
type ndpConn struct {
	conn   *ndp.Conn
	mac    net.HardwareAddr
	joined map[netip.Addr]bool
}

func openNDP(l link) (probeConn, error) {
	mac, err := net.ParseMAC(l.mac)
	if err != nil {
		return nil, err
	}
	at, err := net.InterfaceByIndex(l.index)
	if err != nil {
		return nil, err
	}
	conn, _, err := ndp.Listen(at, ndp.LinkLocal)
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
		if msg, ok := parseNeighbor(message); ok {
			return msg, nil
		}
	}
}

// parseNeighbor parses a neighbor discovery message. A solicitation with a nonce is a probe from a host that holds or
// is about to acquire the address (RFC 7527). Clients send no nonce.
func parseNeighbor(message ndp.Message) (msg probeMessage, ok bool) {
	var options []ndp.Option
	switch m := message.(type) {
	case *ndp.NeighborAdvertisement:
		msg.addr, options = m.TargetAddress, m.Options
	case *ndp.NeighborSolicitation:
		msg.addr, options = m.TargetAddress, m.Options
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
			value, _ := hex.DecodeString(o.String()) // the library gives access to the bytes only as hex
			msg.rank = decodeRank(value)
		}
	}
	return msg, msg.mac != ""
}

const nonceOption = 14 // NDP option type

func (n *ndpConn) probe(a netip.Addr, r rank) error {
	group, err := ndp.SolicitedNodeMulticast(a)
	if err != nil {
		return err
	}
	if !n.joined[group] { // to receive other hosts' probes for this address
		n.joined[group] = n.conn.JoinGroup(group) == nil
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
