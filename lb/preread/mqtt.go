package preread

import (
	"golang.org/x/crypto/cryptobyte"
)

// MQTT holds the client identity from an MQTT CONNECT packet.
type MQTT struct {
	ClientID string
	Username string
}

// CONNECT flags used by this package.
const (
	connectReserved = 0x01
	connectWill     = 0x04
	connectUsername = 0x80
)

// ParseConnect parses an MQTT 3.1.1 or 5 CONNECT packet up to the user name. more reports that the input is incomplete.
func ParseConnect(first []byte) (c MQTT, more bool, err error) {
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
	err = c.read(s[:min(len(s), size)])
	if err == errIncomplete && complete { // the remaining bytes belong to the next packet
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

func (c *MQTT) read(s cryptobyte.String) error {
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
	case flags&connectReserved != 0:
		return ErrNotMQTT
	case !s.Skip(2): // keep alive
		return errIncomplete
	}
	if err := skipProperties(&s, level); err != nil {
		return err
	}
	var id, topic, message, user cryptobyte.String
	if !s.ReadUint16LengthPrefixed(&id) {
		return errIncomplete
	}
	if flags&connectUsername != 0 {
		if flags&connectWill != 0 { // the will precedes the user name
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
	c.ClientID, c.Username = string(id), string(user)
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
