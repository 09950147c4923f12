package steering

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/node/failover/netif"
)

// rpcConnections takes a listMessage.
const rpcConnections = "connections"

// flowKey is a compact netif.Flow.
type flowKey struct {
	client           [16]byte
	clientPort, port uint16
}

func keyOf(f netif.Flow) flowKey {
	return flowKey{client: f.Client.Addr().As16(), clientPort: f.Client.Port(), port: f.Port}
}

func (k flowKey) flow() netif.Flow {
	return netif.Flow{Client: netip.AddrPortFrom(netip.AddrFrom16(k.client).Unmap(), k.clientPort), Port: k.port}
}

// listMessage changes the copy of a node's connections of one address. Numbers are big-endian:
//
//	1        listVersion
//	8        the sequence number; 1 begins a new list
//	1        the length of an IP address: 4 or 16
//	4 or 16  the address
//
// Each change has a byte that is 1 for a new connection and 0 for one that has ended, the client's address and port, and the local port.
type listMessage struct {
	sequence uint64
	addr     netip.Addr
	changes  []listChange
}

type listChange struct {
	key    flowKey
	isOpen bool
}

const (
	listVersion   = 1
	listHeaderLen = 10
)

func (m *listMessage) encode() []byte {
	addrLen := m.addr.BitLen() / 8
	b := binary.BigEndian.AppendUint64([]byte{listVersion}, m.sequence)
	b = append(append(b, byte(addrLen)), m.addr.AsSlice()...)
	for _, c := range m.changes {
		var state byte
		if c.isOpen {
			state = 1
		}
		b = append(append(b, state), c.key.client[16-addrLen:]...)
		b = binary.BigEndian.AppendUint16(b, c.key.clientPort)
		b = binary.BigEndian.AppendUint16(b, c.key.port)
	}
	return b
}

var errMalformedList = errors.New("malformed list of connections, or one of a newer version")

func decodeListMessage(b []byte) (m listMessage, err error) {
	if len(b) < listHeaderLen || b[0] != listVersion {
		return m, errMalformedList
	}
	m.sequence = binary.BigEndian.Uint64(b[1:])
	addrLen := int(b[listHeaderLen-1])
	changeLen := 1 + addrLen + 4
	b = b[listHeaderLen:]
	var isAddr bool
	m.addr, isAddr = netip.AddrFromSlice(b[:min(addrLen, len(b))])
	if !isAddr || len(b) < addrLen || (len(b)-addrLen)%changeLen != 0 {
		return m, errMalformedList
	}
	for change := range slices.Chunk(b[addrLen:], changeLen) {
		if change[0] > 1 {
			return m, errMalformedList
		}
		client, _ := netip.AddrFromSlice(change[1 : 1+addrLen]) // the length is valid
		ports := change[1+addrLen:]
		key := flowKey{client: client.As16(), clientPort: binary.BigEndian.Uint16(ports), port: binary.BigEndian.Uint16(ports[2:])}
		m.changes = append(m.changes, listChange{key: key, isOpen: change[0] == 1})
	}
	return m, nil
}
