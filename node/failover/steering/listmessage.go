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
	isQUIC           bool
}

func keyOf(f netif.Flow) flowKey {
	return flowKey{client: f.Client.Addr().As16(), clientPort: f.Client.Port(), port: f.Port}
}

func (k flowKey) flow() netif.Flow {
	return netif.Flow{Client: netip.AddrPortFrom(netip.AddrFrom16(k.client).Unmap(), k.clientPort), Port: k.port}
}

// listMessage changes the copy of a node's connections of one address. Numbers are big-endian:
//
//	1        the version
//	8        the sequence number; 1 begins a new list
//	8        nodeOffers.Origin, if the message has version 2 and begins a list
//	1        the length of an IP address: 4 or 16
//	4 or 16  the address
//
// Each change has a byte with a flowState and quicFlag, the client's address and port, and the local port.
type listMessage struct {
	version  byte
	sequence uint64
	origin   uint64
	addr     netip.Addr
	changes  []listChange
}

type listChange struct {
	key   flowKey
	state flowState
}

type flowState byte

const (
	flowEnded flowState = iota
	flowShort           // it is idle, or has a request that has just begun
	flowLong            // it has a tunnel, a session or a request that has lasted; since version 2
)

// quicFlag marks a QUIC connection, since version 2. Its client cannot be prompted, so only long ones are listed.
const quicFlag = 0x80

const (
	listVersion = 2
	// COMPAT(0.3.0): a node of 0.3.0 sends and accepts only this version.
	oldListVersion = 1
)

func (m *listMessage) lastState() flowState {
	if m.version == oldListVersion {
		return flowShort
	}
	return flowLong
}

func (m *listMessage) hasOrigin() bool { return m.version != oldListVersion && m.sequence == 1 }

func (m *listMessage) encode() []byte {
	addrLen := m.addr.BitLen() / 8
	b := binary.BigEndian.AppendUint64([]byte{m.version}, m.sequence)
	if m.hasOrigin() {
		b = binary.BigEndian.AppendUint64(b, m.origin)
	}
	b = append(append(b, byte(addrLen)), m.addr.AsSlice()...)
	for _, c := range m.changes {
		state := byte(min(c.state, m.lastState()))
		if c.key.isQUIC {
			state |= quicFlag
		}
		b = append(b, state)
		b = append(b, c.key.client[16-addrLen:]...)
		b = binary.BigEndian.AppendUint16(b, c.key.clientPort)
		b = binary.BigEndian.AppendUint16(b, c.key.port)
	}
	return b
}

var errMalformedList = errors.New("malformed list of connections, or one of a newer version")

// decodeHeader returns the bytes from the length of the address on.
func (m *listMessage) decodeHeader(b []byte) (rest []byte, ok bool) {
	const numberLen = 8
	if len(b) <= 1+numberLen || (b[0] != oldListVersion && b[0] != listVersion) {
		return nil, false
	}
	m.version = b[0]
	m.sequence = binary.BigEndian.Uint64(b[1:])
	rest = b[1+numberLen:]
	if !m.hasOrigin() {
		return rest, true
	}
	if len(rest) <= numberLen {
		return nil, false
	}
	m.origin = binary.BigEndian.Uint64(rest)
	return rest[numberLen:], true
}

func decodeListMessage(b []byte) (m listMessage, err error) {
	b, ok := m.decodeHeader(b)
	if !ok {
		return m, errMalformedList
	}
	addrLen := int(b[0])
	changeLen := 1 + addrLen + 4
	b = b[1:]
	var isAddr bool
	m.addr, isAddr = netip.AddrFromSlice(b[:min(addrLen, len(b))])
	if !isAddr || len(b) < addrLen || (len(b)-addrLen)%changeLen != 0 {
		return m, errMalformedList
	}
	for change := range slices.Chunk(b[addrLen:], changeLen) {
		state := flowState(change[0] &^ quicFlag)
		isQUIC := change[0]&quicFlag != 0
		if state > m.lastState() || (isQUIC && m.version == oldListVersion) {
			return m, errMalformedList
		}
		client, _ := netip.AddrFromSlice(change[1 : 1+addrLen]) // the length is valid
		ports := change[1+addrLen:]
		key := flowKey{
			client:     client.As16(),
			clientPort: binary.BigEndian.Uint16(ports),
			port:       binary.BigEndian.Uint16(ports[2:]),
			isQUIC:     isQUIC,
		}
		m.changes = append(m.changes, listChange{key: key, state: state})
	}
	return m, nil
}
