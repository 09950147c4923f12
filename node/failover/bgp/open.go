package bgp

import (
	"encoding/binary"
	"slices"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

const (
	// openFixedLength is the length of the version, the AS number, the hold time and the identifier.
	openFixedLength = 9
	// extendedParamsType, as the type of the first optional parameter, announces lengths of two bytes (RFC 9072).
	extendedParamsType = 255
	// maxExtendedOpens is how many attempts use that format while the neighbor does not show whether it wants it.
	maxExtendedOpens = 4
	// subcodeUnspecific reports a malformed optional parameter (RFC 4271, 6.2).
	subcodeUnspecific = 0
)

// openMessage is an OPEN in either format.
type openMessage struct {
	packet.BGPOpen // without optional parameters
	capabilities   []packet.ParameterCapabilityInterface
	isExtended     bool // RFC 9072
}

// DecodeFromBytes implements packet.BGPBody. It decodes only the capabilities that weir uses, so that no other one can prevent a
// session (RFC 5492, 3).
func (m *openMessage) DecodeFromBytes(body []byte, _ ...*packet.MarshallingOption) error {
	if len(body) <= openFixedLength {
		return protocolError(packet.BGP_ERROR_MESSAGE_HEADER_ERROR, packet.BGP_ERROR_SUB_BAD_MESSAGE_LENGTH,
			binary.BigEndian.AppendUint16(nil, uint16(packet.BGP_HEADER_LENGTH+len(body))), "the OPEN is too short")
	}
	if err := m.BGPOpen.DecodeFromBytes(slices.Concat(body[:openFixedLength], []byte{0})); err != nil {
		return err
	}
	body = body[openFixedLength:]
	lengthSize := 1
	m.isExtended = len(body) > 1 && body[0] != 0 && body[1] == extendedParamsType
	if m.isExtended {
		lengthSize = 2
		body = body[2:]
	}
	params, _, ok := cutField(body, lengthSize)
	for len(params) > 0 {
		if params[0] != packet.BGP_OPT_CAPABILITY {
			return protocolError(packet.BGP_ERROR_OPEN_MESSAGE_ERROR, packet.BGP_ERROR_SUB_UNSUPPORTED_OPTIONAL_PARAMETER, nil,
				"the OPEN has the unknown optional parameter %d", params[0])
		}
		var value []byte
		value, params, ok = cutField(params[1:], lengthSize)
		if err := m.decodeCapabilities(value); err != nil {
			return err
		}
	}
	if !ok {
		return protocolError(packet.BGP_ERROR_OPEN_MESSAGE_ERROR, subcodeUnspecific, nil, "the lengths in the OPEN exceed the message")
	}
	return nil
}

// decodeCapabilities decodes one optional parameter. An unused capability that exceeds the parameter ends it.
func (m *openMessage) decodeCapabilities(b []byte) error {
	for len(b) > 0 {
		code := packet.BGPCapabilityCode(b[0])
		value, rest, _ := cutField(b[1:], 1)
		b = rest
		switch {
		case code != packet.BGP_CAP_MULTIPROTOCOL && code != packet.BGP_CAP_FOUR_OCTET_AS_NUMBER:
		case len(value) != 4:
			return protocolError(packet.BGP_ERROR_OPEN_MESSAGE_ERROR, subcodeUnspecific, nil, "the capability %s has a wrong length", code)
		case code == packet.BGP_CAP_MULTIPROTOCOL:
			m.capabilities = append(m.capabilities, packet.NewCapMultiProtocol(packet.NewFamily(binary.BigEndian.Uint16(value), value[3])))
		default:
			m.capabilities = append(m.capabilities, packet.NewCapFourOctetASNumber(binary.BigEndian.Uint32(value)))
		}
	}
	return nil
}

// plain returns the message in the format of RFC 4271.
func (m *openMessage) plain() *packet.BGPOpen {
	open := m.BGPOpen
	open.OptParams = []packet.OptionParameterInterface{packet.NewOptionParameterCapability(m.capabilities)}
	return &open
}

// Serialize implements packet.BGPBody.
func (m *openMessage) Serialize(...*packet.MarshallingOption) ([]byte, error) {
	b, err := m.plain().Serialize()
	if err != nil || !m.isExtended {
		return b, err
	}
	capabilities := b[openFixedLength+3:] // after the total length, and the parameter's type and length
	param := appendField([]byte{packet.BGP_OPT_CAPABILITY}, capabilities)
	return appendField(append(b[:openFixedLength], extendedParamsType, extendedParamsType), param), nil
}

// appendField appends a value after its length in two bytes.
func appendField(b, value []byte) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(value))), value...)
}

// cutField splits off a value that follows its length. If b is too short for that, value and rest are empty.
func cutField(b []byte, lengthSize int) (value, rest []byte, ok bool) {
	if len(b) < lengthSize {
		return nil, nil, false
	}
	length := 0
	for _, digit := range b[:lengthSize] {
		length = length<<8 | int(digit)
	}
	b = b[lengthSize:]
	if length > len(b) {
		return nil, nil, false
	}
	return b[:length], b[length:], true
}

// chooseOpenFormat selects the format of the next attempts from the neighbor's first message. FRR with "extended-optional-parameters"
// accepts only the extended one, and may refuse the other before it has sent its own OPEN.
func (c *connection) chooseOpenFormat(first packet.BGPBody) {
	var wantsExtended bool
	switch m := first.(type) {
	case *openMessage:
		wantsExtended = m.isExtended
	case *packet.BGPNotification:
		blamesParams := m.ErrorSubcode == subcodeUnspecific || m.ErrorSubcode == packet.BGP_ERROR_SUB_UNSUPPORTED_OPTIONAL_PARAMETER
		if m.ErrorCode != packet.BGP_ERROR_OPEN_MESSAGE_ERROR || !blamesParams {
			return
		}
		wantsExtended = !c.sentExtendedOpen
	}
	c.extendedOpensLeft = 0
	if wantsExtended {
		c.extendedOpensLeft = maxExtendedOpens
	}
}
