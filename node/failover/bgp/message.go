package bgp

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"net/netip"
	"slices"
	"time"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/weir-lb/weir/config"
)

// localPreference is sent to internal neighbors. It is the usual default.
const localPreference = 100

// protocolError returns an error that is sent to the neighbor as a NOTIFICATION.
func protocolError(code, subcode uint8, data []byte, format string, args ...any) error {
	return packet.NewMessageError(code, subcode, data, fmt.Sprintf(format, args...))
}

// nextMessageLength returns the length of the message at the start of b, or 0 if it is incomplete or its header is malformed.
func nextMessageLength(b []byte) (int, error) {
	if len(b) < packet.BGP_HEADER_LENGTH {
		return 0, nil
	}
	var header packet.BGPHeader
	if err := header.DecodeFromBytes(b[:packet.BGP_HEADER_LENGTH]); err != nil {
		return 0, err
	}
	switch length := int(header.Len); {
	case length > packet.BGP_MAX_MESSAGE_LENGTH:
		return 0, protocolError(packet.BGP_ERROR_MESSAGE_HEADER_ERROR, packet.BGP_ERROR_SUB_BAD_MESSAGE_LENGTH,
			binary.BigEndian.AppendUint16(nil, header.Len), "a message has %d bytes", length)
	case length > len(b):
		return 0, nil
	default:
		return length, nil
	}
}

// parseMessage decodes a whole message. An UPDATE is returned empty: its routes are not needed, so they are not decoded.
func parseMessage(b []byte) (packet.BGPBody, error) {
	body := b[packet.BGP_HEADER_LENGTH:]
	switch b[packet.BGP_HEADER_LENGTH-1] {
	case packet.BGP_MSG_OPEN:
		open := new(openMessage)
		return open, open.DecodeFromBytes(body)
	case packet.BGP_MSG_UPDATE:
		return &packet.BGPUpdate{}, checkUpdateLengths(body)
	case packet.BGP_MSG_NOTIFICATION: // a truncated one must not be answered with another (RFC 4271, 6.4)
		var codes [2]byte
		n := copy(codes[:], body)
		return &packet.BGPNotification{ErrorCode: codes[0], ErrorSubcode: codes[1], Data: body[n:]}, nil
	}
	m, err := packet.ParseBGPMessage(b)
	if err != nil {
		return nil, err
	}
	return m.Body, nil
}

// checkUpdateLengths returns an error unless the withdrawn routes and the attributes fit in the body of an UPDATE (RFC 4271, 6.3).
func checkUpdateLengths(body []byte) error {
	const lengthSize = 2
	for range 2 {
		_, rest, ok := cutField(body, lengthSize)
		if !ok {
			return protocolError(packet.BGP_ERROR_UPDATE_MESSAGE_ERROR, packet.BGP_ERROR_SUB_MALFORMED_ATTRIBUTE_LIST, nil,
				"the lengths in an UPDATE exceed the message")
		}
		body = rest
	}
	return nil
}

// describeNotification returns the error of a NOTIFICATION in words.
func describeNotification(n *packet.BGPNotification) string {
	text := packet.NewNotificationErrorCode(n.ErrorCode, n.ErrorSubcode).String()
	isShutdown := n.ErrorSubcode == packet.BGP_ERROR_SUB_ADMINISTRATIVE_SHUTDOWN || n.ErrorSubcode == packet.BGP_ERROR_SUB_ADMINISTRATIVE_RESET
	hasReason := len(n.Data) > 1 && int(n.Data[0]) == len(n.Data)-1 // RFC 9003
	if n.ErrorCode == packet.BGP_ERROR_CEASE && isShutdown && hasReason {
		text += fmt.Sprintf(": %q", n.Data[1:])
	}
	if n.ErrorCode == packet.BGP_ERROR_OPEN_MESSAGE_ERROR {
		switch n.ErrorSubcode {
		case packet.BGP_ERROR_SUB_UNACCEPTABLE_HOLD_TIME:
			text += `; raise "hold_time" to the neighbor's minimum, such as 20s, or lower that minimum`
		case packet.BGP_ERROR_SUB_BAD_PEER_AS:
			text += `; set "local_as" to the number that the neighbor expects`
		case packet.BGP_ERROR_SUB_BAD_BGP_IDENTIFIER:
			text += `; set "router_id" to a unique IPv4 address`
		}
	}
	return text
}

func cease(subcode uint8) *packet.BGPMessage {
	return packet.NewBGPNotificationMessage(packet.BGP_ERROR_CEASE, subcode, nil)
}

// negotiated is what the OPEN messages of a session have settled. It is part of the handover.
type negotiated struct {
	HoldTime   time.Duration `json:"hold_time_ns"`
	FourByteAS bool          `json:"four_byte_as"` // RFC 6793
}

// peering builds and checks the messages of one connection.
type peering struct {
	conf  *config.BGP
	peer  *config.BGPNeighbor
	local netip.Addr // the connection's own address
	negotiated
}

func (p *peering) family() packet.Family {
	if p.local.Is4() {
		return packet.RF_IPv4_UC
	}
	return packet.RF_IPv6_UC
}

// routerID returns the BGP identifier. It need not be an address, only unique and not zero (RFC 6286).
func (p *peering) routerID() netip.Addr {
	if p.conf.RouterID.IsValid() || p.local.Is4() {
		return cmp.Or(p.conf.RouterID, p.local)
	}
	var id [4]byte
	binary.BigEndian.PutUint32(id[:], max(1, crc32.ChecksumIEEE(p.local.AsSlice())))
	return netip.AddrFrom4(id)
}

// twoByteAS returns the local AS number for the fields that have only two bytes.
func (p *peering) twoByteAS() uint16 {
	if p.conf.LocalAS > math.MaxUint16 {
		return packet.AS_TRANS
	}
	return uint16(p.conf.LocalAS)
}

func (p *peering) open(isExtended bool) *packet.BGPMessage {
	open := &openMessage{
		BGPOpen: packet.BGPOpen{Version: 4, MyAS: p.twoByteAS(), HoldTime: uint16(p.conf.HoldTime / time.Second), ID: p.routerID()},
		capabilities: []packet.ParameterCapabilityInterface{
			packet.NewCapMultiProtocol(p.family()),
			packet.NewCapRouteRefresh(),
			packet.NewCapFourOctetASNumber(p.conf.LocalAS),
		},
		isExtended: isExtended,
	}
	return &packet.BGPMessage{Header: packet.BGPHeader{Type: packet.BGP_MSG_OPEN}, Body: open}
}

// acceptOpen checks the neighbor's OPEN, and sets p.negotiated.
func (p *peering) acceptOpen(open *openMessage) error {
	if _, err := packet.ValidateOpenMsg(open.plain(), p.peer.AS, p.conf.LocalAS, p.routerID()); err != nil {
		return err
	}
	if open.HoldTime == 0 {
		return protocolError(packet.BGP_ERROR_OPEN_MESSAGE_ERROR, packet.BGP_ERROR_SUB_UNACCEPTABLE_HOLD_TIME, nil,
			"the neighbor's hold time is 0, so it would keep the routes of a failed node; set 3 seconds or more on the neighbor")
	}
	p.HoldTime = min(p.conf.HoldTime, time.Duration(open.HoldTime)*time.Second)
	var families []packet.Family
	for _, capability := range open.capabilities {
		switch capability := capability.(type) {
		case *packet.CapMultiProtocol:
			families = append(families, capability.CapValue)
		case *packet.CapFourOctetASNumber:
			p.FourByteAS = true
		}
	}
	if families == nil { // a neighbor without RFC 4760
		families = []packet.Family{packet.RF_IPv4_UC}
	}
	if !slices.Contains(families, p.family()) {
		missing, _ := packet.NewCapMultiProtocol(p.family()).Serialize() // it cannot fail
		return protocolError(packet.BGP_ERROR_OPEN_MESSAGE_ERROR, packet.BGP_ERROR_SUB_UNSUPPORTED_CAPABILITY, missing,
			"the neighbor has not enabled the address family %s", p.family())
	}
	return nil
}

// hostRoutes returns the /32 or /128 routes of addresses.
func hostRoutes(addrs []netip.Addr) (routes []packet.PathNLRI) {
	for _, a := range addrs {
		prefix, _ := packet.NewIPAddrPrefix(netip.PrefixFrom(a, a.BitLen())) // it fails only for an invalid address
		routes = append(routes, packet.PathNLRI{NLRI: prefix})
	}
	return routes
}

// withdrawal returns the UPDATE that withdraws at least one address.
func (p *peering) withdrawal(addrs []netip.Addr) (*packet.BGPMessage, error) {
	if p.local.Is4() {
		return packet.NewBGPUpdateMessage(hostRoutes(addrs), nil, nil), nil
	}
	unreachable, err := packet.NewPathAttributeMpUnreachNLRI(p.family(), hostRoutes(addrs))
	return packet.NewBGPUpdateMessage(nil, []packet.PathAttributeInterface{unreachable}, nil), err
}

// announcement returns the UPDATE that announces at least one address.
func (p *peering) announcement(addrs []netip.Addr) (*packet.BGPMessage, error) {
	attributes := p.commonAttributes()
	if p.local.Is6() {
		reachable, err := packet.NewPathAttributeMpReachNLRI(p.family(), hostRoutes(addrs), p.local)
		return packet.NewBGPUpdateMessage(nil, slices.Insert(attributes, 0, packet.PathAttributeInterface(reachable)), nil), err // RFC 7606, 5.1
	}
	nextHop, err := packet.NewPathAttributeNextHop(p.local)
	if err != nil {
		return nil, err
	}
	attributes = append(attributes, nextHop)
	slices.SortFunc(attributes, func(a, b packet.PathAttributeInterface) int { return cmp.Compare(a.GetType(), b.GetType()) })
	return packet.NewBGPUpdateMessage(nil, attributes, hostRoutes(addrs)), nil
}

// commonAttributes returns the path attributes that do not depend on the address family.
func (p *peering) commonAttributes() []packet.PathAttributeInterface {
	list := append([]packet.PathAttributeInterface{packet.NewPathAttributeOrigin(packet.BGP_ORIGIN_ATTR_TYPE_IGP)}, p.pathAttributes()...)
	if len(p.conf.Communities) > 0 {
		list = append(list, packet.NewPathAttributeCommunities(p.conf.Communities))
	}
	var large []*packet.LargeCommunity
	for _, c := range p.conf.LargeCommunities {
		large = append(large, packet.NewLargeCommunity(c[0], c[1], c[2]))
	}
	if large != nil {
		list = append(list, packet.NewPathAttributeLargeCommunities(large))
	}
	return list
}

// pathAttributes returns the AS path, and for an internal neighbor the local preference.
func (p *peering) pathAttributes() []packet.PathAttributeInterface {
	if p.peer.AS == p.conf.LocalAS {
		return []packet.PathAttributeInterface{packet.NewPathAttributeAsPath(nil), packet.NewPathAttributeLocalPref(localPreference)}
	}
	path := packet.NewAs4PathParam(packet.BGP_ASPATH_ATTR_TYPE_SEQ, []uint32{p.conf.LocalAS})
	if p.FourByteAS {
		return []packet.PathAttributeInterface{packet.NewPathAttributeAsPath([]packet.AsPathParamInterface{path})}
	}
	shortPath := packet.NewAsPathParam(packet.BGP_ASPATH_ATTR_TYPE_SEQ, []uint16{p.twoByteAS()})
	list := []packet.PathAttributeInterface{packet.NewPathAttributeAsPath([]packet.AsPathParamInterface{shortPath})}
	if p.twoByteAS() == packet.AS_TRANS {
		list = append(list, packet.NewPathAttributeAs4Path([]*packet.As4PathParam{path}))
	}
	return list
}
