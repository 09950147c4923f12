package preread

import (
	"golang.org/x/crypto/cryptobyte"
)

// MQTTIdentity holds the client identity from an MQTT CONNECT packet.
type MQTTIdentity struct {
	ClientID string
	Username string
}

// CONNECT flags used by this package.
const (
	connectFlagReserved = 0x01
	connectFlagWill     = 0x04
	connectFlagPassword = 0x40
	connectFlagUsername = 0x80
)

// ParseConnect parses an MQTT 3.1.1 or 5 CONNECT packet up to the user name. more reports that the input is incomplete.
func ParseConnect(first []byte) (c MQTTIdentity, more bool, err error) {
	const connect = 0x10
	if len(first) == 0 {
		return c, true, nil
	}
	s := cryptobyte.String(first[1:])
	size, err := readVarint(&s)
	if first[0] != connect {
		err = ErrNotMQTT
	}
	if err != nil {
		return c, err == errIncomplete, ignoreIncomplete(err)
	}
	complete := len(s) >= size
	err = c.parseConnectBody(s[:min(len(s), size)])
	if err == errIncomplete && complete { // the whole packet has arrived but lacks required fields, so more input cannot help
		err = ErrNotMQTT
	}
	return c, err == errIncomplete, ignoreIncomplete(err)
}

// readVarint reads an MQTT variable byte integer: up to four bytes, least significant first, with the high bit as
// continuation flag.
func readVarint(s *cryptobyte.String) (n int, err error) {
	for shift := 0; shift < 28; shift += 7 {
		var b uint8
		if !s.ReadUint8(&b) {
			return 0, errIncomplete
		}
		n |= int(b&0x7f) << shift
		if b < 0x80 {
			return n, nil
		}
	}
	return 0, ErrNotMQTT
}

func (c *MQTTIdentity) parseConnectBody(s cryptobyte.String) error {
	const name = "\x00\x04MQTT"
	if begin := min(len(s), len(name)); string(s[:begin]) != name[:begin] {
		return ErrNotMQTT
	}
	var level, flags uint8
	switch {
	case !s.Skip(len(name)) || !s.ReadUint8(&level):
		return errIncomplete
	case level != 4 && level != 5:
		return ErrNotMQTT
	case !s.ReadUint8(&flags):
		return errIncomplete
	case flags&connectFlagReserved != 0:
		return ErrNotMQTT
	case !s.Skip(2): // skip the Keep Alive field
		return errIncomplete
	}
	if err := skipProperties(&s, level); err != nil {
		return err
	}
	var id, topic, message, user cryptobyte.String
	if !s.ReadUint16LengthPrefixed(&id) {
		return errIncomplete
	}
	if flags&connectFlagUsername != 0 {
		if flags&connectFlagWill != 0 { // the Will fields precede the user name
			if err := skipProperties(&s, level); err != nil {
				return err
			}
			if !s.ReadUint16LengthPrefixed(&topic) || !s.ReadUint16LengthPrefixed(&message) {
				return errIncomplete
			}
		}
		if !s.ReadUint16LengthPrefixed(&user) {
			return errIncomplete
		}
	}
	c.ClientID = string(id)
	c.Username = string(user)
	return nil
}

// skipProperties skips an MQTT 5 properties section. Earlier versions have none.
func skipProperties(s *cryptobyte.String, level uint8) error {
	if level < 5 {
		return nil
	}
	size, err := readVarint(s)
	if err == nil && !s.Skip(size) {
		return errIncomplete
	}
	return err
}
