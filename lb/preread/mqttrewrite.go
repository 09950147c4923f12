package preread

import (
	"encoding/binary"

	"golang.org/x/crypto/cryptobyte"
)

// ConnectOverrides holds replacement values for a CONNECT packet. A nil field keeps the client's value.
type ConnectOverrides struct{ ClientID, Username, Password []byte }

// RewriteConnect returns the client's initial bytes with the fields of the leading CONNECT packet replaced. more
// reports that the packet is incomplete.
func RewriteConnect(first []byte, f ConnectOverrides) (out []byte, more bool, err error) {
	if _, more, err := ParseConnect(first); more || err != nil {
		return nil, more, err
	}
	s := cryptobyte.String(first[1:])
	size, err := readVarint(&s)
	switch {
	case err != nil:
		return nil, err == errIncomplete, ignoreIncomplete(err)
	case len(s) < size:
		return nil, true, nil
	}
	packet, rest := s[:size], s[size:]
	packet, err = f.apply(packet)
	if err != nil {
		return nil, false, ErrNotMQTT
	}
	out = append(binary.AppendUvarint([]byte{first[0]}, uint64(len(packet))), packet...)
	return append(out, rest...), false, nil
}

// apply returns packet with f's fields substituted. ParseConnect must have validated it up to the user name.
func (f *ConnectOverrides) apply(packet cryptobyte.String) ([]byte, error) {
	// byte offsets in the MQTT CONNECT packet of the protocol level, the connect flags and the data after the Keep Alive field.
	const protocolLevelOffset, flags, keepAliveEndOffset = 6, 7, 10
	has := packet[flags]
	s := packet[keepAliveEndOffset:]
	if err := skipProperties(&s, packet[protocolLevelOffset]); err != nil {
		return nil, err
	}
	header := packet[:len(packet)-len(s)]
	var id, topic, message, user, password cryptobyte.String
	ok := s.ReadUint16LengthPrefixed(&id)
	will := s
	if has&connectFlagWill != 0 {
		if err := skipProperties(&s, packet[protocolLevelOffset]); err != nil {
			return nil, err
		}
		ok = ok && s.ReadUint16LengthPrefixed(&topic) && s.ReadUint16LengthPrefixed(&message)
	}
	will = will[:len(will)-len(s)]
	if has&connectFlagUsername != 0 {
		ok = ok && s.ReadUint16LengthPrefixed(&user)
	}
	if has&connectFlagPassword != 0 {
		ok = ok && s.ReadUint16LengthPrefixed(&password)
	}
	if !ok || !s.Empty() {
		return nil, ErrNotMQTT
	}
	var b cryptobyte.Builder
	b.AddBytes(header)
	field := func(own, new []byte, flag byte) {
		if new != nil {
			own = new
			has = has | flag
		}
		if flag == 0 || has&flag != 0 {
			b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(own) })
		}
	}
	field(id, f.ClientID, 0)
	b.AddBytes(will)
	field(user, f.Username, connectFlagUsername)
	field(password, f.Password, connectFlagPassword)
	out, err := b.Bytes()
	if err == nil {
		out[flags] = has
	}
	return out, err
}
