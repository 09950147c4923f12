package address

import (
	"encoding/hex"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/ndp"
)

// neighbors is a wire for IPv6 (RFC 4861).
type neighbors struct {
	conn   *ndp.Conn
	mac    net.HardwareAddr
	joined map[netip.Addr]bool
}

func openNeighbors(l link) (wire, error) {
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
	return &neighbors{conn, mac, map[netip.Addr]bool{}}, nil
}

func (n *neighbors) next() (word, error) {
	for {
		message, _, _, err := n.conn.ReadFrom()
		if err != nil {
			return word{}, err
		}
		if said, ok := parseNeighbor(message); ok {
			return said, nil
		}
	}
}

// parseNeighbor tells what a message says. A question with a nonce is that of somebody who is about to take the address
// (RFC 7527); clients ask without.
func parseNeighbor(message ndp.Message) (said word, ok bool) {
	var options []ndp.Option
	switch m := message.(type) {
	case *ndp.NeighborAdvertisement:
		said.addr, options = m.TargetAddress, m.Options
	case *ndp.NeighborSolicitation:
		said.addr, options = m.TargetAddress, m.Options
		said.probes = slices.ContainsFunc(options, func(o ndp.Option) bool { return o.Code() == nonce })
		if !said.probes {
			return said, false
		}
	}
	for _, o := range options {
		switch o := o.(type) {
		case *ndp.LinkLayerAddress:
			said.mac = o.Addr.String()
		case *ndp.Nonce:
			value, _ := hex.DecodeString(o.String()) // the library gives access to the bytes only as hex
			said.rank = decodeRank(value)
		}
	}
	return said, said.mac != ""
}

const nonce = 14 // the code of that option

func (n *neighbors) ask(a netip.Addr, r rank) error {
	group, err := ndp.SolicitedNodeMulticast(a)
	if err != nil {
		return err
	}
	if !n.joined[group] { // to hear of others who ask the same
		n.joined[group] = n.conn.JoinGroup(group) == nil
	}
	return n.conn.WriteTo(&ndp.NeighborSolicitation{
		TargetAddress: a,
		Options: []ndp.Option{
			&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: n.mac}, &ndp.RawOption{Type: nonce, Length: 1, Value: r.encode()},
		},
	}, nil, group)
}

func (n *neighbors) tell(a netip.Addr, mac net.HardwareAddr) error {
	if mac == nil {
		mac = n.mac
	}
	return n.conn.WriteTo(&ndp.NeighborAdvertisement{
		Override: true, TargetAddress: a, Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: mac}},
	}, nil, netip.IPv6LinkLocalAllNodes())
}

func (n *neighbors) close() { _ = n.conn.Close() }
