package preread

import (
	"golang.org/x/crypto/cryptobyte"
)

// ConnectFields holds replacement values for a CONNECT packet. A nil field keeps the client's value.
type ConnectFields struct{ ClientID, Username, Password []byte }

const connectPassword = 0x40

// RewriteConnect returns first with the fields of its leading CONNECT packet replaced. more reports that the packet is
// incomplete.
func RewriteConnect(first []byte, f ConnectFields) (out []byte, more bool, err error) {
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
	if packet, err = f.apply(packet); err != nil {
		return nil, false, ErrNotMQTT
	}
	out = append(appendVarint([]byte{first[0]}, len(packet)), packet...)
	return append(out, rest...), false, nil
}

// appendVarint is the inverse of readVarint.
func appendVarint(to []byte, n int) []byte {
	for ; n > 0x7f; n >>= 7 {
		to = append(to, byte(n)|0x80)
	}
	return append(to, byte(n))
}

// apply returns packet with f's fields substituted. ParseConnect must have validated it up to the user name.
func (f *ConnectFields) apply(packet cryptobyte.String) ([]byte, error) {
	const level, flags, fixed = 6, 7, 10 // offsets of what follows the protocol name
	has := packet[flags]
	s := packet[fixed:]
	if err := skipProperties(&s, packet[level]); err != nil {
		return nil, err
	}
	head := packet[:len(packet)-len(s)]
	var id, topic, message, user, password cryptobyte.String
	ok := s.ReadUint16LengthPrefixed(&id)
	will := s
	if has&connectWill != 0 {
		if err := skipProperties(&s, packet[level]); err != nil {
			return nil, err
		}
		ok = ok && s.ReadUint16LengthPrefixed(&topic) && s.ReadUint16LengthPrefixed(&message)
	}
	will = will[:len(will)-len(s)]
	if has&connectUsername != 0 {
		ok = ok && s.ReadUint16LengthPrefixed(&user)
	}
	if has&connectPassword != 0 {
		ok = ok && s.ReadUint16LengthPrefixed(&password)
	}
	if !ok || !s.Empty() {
		return nil, ErrNotMQTT
	}
	var b cryptobyte.Builder
	b.AddBytes(head)
	field := func(own, new []byte, flag byte) {
		if new != nil {
			own, has = new, has|flag
		}
		if flag == 0 || has&flag != 0 {
			b.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(own) })
		}
	}
	field(id, f.ClientID, 0)
	b.AddBytes(will)
	field(user, f.Username, connectUsername)
	field(password, f.Password, connectPassword)
	out, err := b.Bytes()
	if err == nil {
		out[flags] = has
	}
	return out, err
}
