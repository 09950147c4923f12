package preread

import (
	"golang.org/x/crypto/cryptobyte"
)

// ClientHello holds the cleartext fields of a TLS ClientHello.
type ClientHello struct {
	ServerName    string   // SNI as sent, or empty
	ALPN          []string // offered protocols
	MaxTLSVersion string   // highest supported TLS version; see TLSVersionName
}

// TLS constants (RFC 8446, sections 4 and 5.1).
const (
	recordHeaderLen      = 5
	recordTypeHandshake  = 22
	handshakeHeaderLen   = 4
	typeClientHello      = 1
	clientRandomLen      = 32
	extServerName        = 0
	extALPN              = 16
	extSupportedVersions = 43
)

// ParseClientHello parses a ClientHello, which may span several records. more reports that the input is incomplete.
func ParseClientHello(first []byte) (h ClientHello, more bool, err error) {
	version, err := parseSSLv2Hello(first)
	if err == ErrNotTLS {
		var message cryptobyte.String
		message, err = reassembleHello(first)
		if err == nil {
			version, err = h.parseMessage(message)
		}
	}
	if err != nil {
		return ClientHello{}, err == errIncomplete, ignoreIncomplete(err)
	}
	h.MaxTLSVersion = TLSVersionName(version)
	return h, false, nil
}

// parseSSLv2Hello parses an SSL 2 format hello, in which old clients may also offer newer versions.
func parseSSLv2Hello(first []byte) (version uint16, err error) {
	switch {
	case len(first) == 0:
		return 0, errIncomplete
	case first[0]&0x80 == 0, len(first) > 2 && first[2] != typeClientHello, len(first) > 3 && first[3] != 0 && first[3] != 3:
		return 0, ErrNotTLS
	case len(first) < recordHeaderLen:
		return 0, errIncomplete
	}
	return uint16(first[3])<<8 | uint16(first[4]), nil
}

// reassembleHello reassembles the handshake message from its records and strips its header. It copies only if there are
// several records.
func reassembleHello(first []byte) (message []byte, err error) {
	for rest := first; ; {
		if (len(rest) > 0 && rest[0] != recordTypeHandshake) || (len(rest) > 1 && rest[1] != 3) {
			return nil, ErrNotTLS
		}
		if len(rest) < recordHeaderLen {
			return nil, errIncomplete
		}
		size := int(rest[3])<<8 | int(rest[4])
		part := rest[recordHeaderLen:min(len(rest), recordHeaderLen+size)]
		if message == nil {
			message = part[:len(part):len(part)]
		} else {
			message = append(message, part...)
		}
		if len(message) > 0 && message[0] != typeClientHello {
			return nil, ErrNotTLS
		}
		if len(message) >= handshakeHeaderLen {
			end := handshakeHeaderLen + int(message[1])<<16 + int(message[2])<<8 + int(message[3])
			if len(message) >= end {
				return message[handshakeHeaderLen:end], nil
			}
		}
		if len(part) < size {
			return nil, errIncomplete
		}
		rest = rest[recordHeaderLen+size:]
	}
}

// parseMessage fills h from the message and returns the highest offered version.
func (h *ClientHello) parseMessage(message cryptobyte.String) (version uint16, err error) {
	var session, ciphers, compressions, extensions cryptobyte.String
	if !message.ReadUint16(&version) || !message.Skip(clientRandomLen) || !message.ReadUint8LengthPrefixed(&session) ||
		!message.ReadUint16LengthPrefixed(&ciphers) || !message.ReadUint8LengthPrefixed(&compressions) {
		return 0, ErrNotTLS
	}
	if message.Empty() {
		return version, nil
	}
	if !message.ReadUint16LengthPrefixed(&extensions) || !message.Empty() {
		return 0, ErrNotTLS
	}
	var seen [extSupportedVersions + 1]bool
	for !extensions.Empty() {
		var kind uint16
		var data cryptobyte.String
		if !extensions.ReadUint16(&kind) || !extensions.ReadUint16LengthPrefixed(&data) || (int(kind) < len(seen) && seen[kind]) {
			return 0, ErrNotTLS
		}
		if int(kind) < len(seen) {
			seen[kind] = true
		}
		ok := true
		switch kind {
		case extServerName:
			h.ServerName, ok = parseServerName(data)
		case extALPN:
			h.ALPN, ok = parseALPN(data)
		case extSupportedVersions:
			version, ok = highestVersion(version, data)
		}
		if !ok {
			return 0, ErrNotTLS
		}
	}
	return version, nil
}

func parseServerName(data cryptobyte.String) (string, bool) {
	var list, name cryptobyte.String
	var form uint8
	ok := data.ReadUint16LengthPrefixed(&list) && data.Empty() && list.ReadUint8(&form) && form == 0 && list.ReadUint16LengthPrefixed(&name)
	return string(name), ok
}

func parseALPN(data cryptobyte.String) (names []string, ok bool) {
	var list, name cryptobyte.String
	if !data.ReadUint16LengthPrefixed(&list) || !data.Empty() || list.Empty() {
		return nil, false
	}
	for !list.Empty() {
		if !list.ReadUint8LengthPrefixed(&name) || name.Empty() {
			return nil, false
		}
		names = append(names, string(name))
	}
	return names, true
}

func highestVersion(version uint16, data cryptobyte.String) (uint16, bool) {
	var list cryptobyte.String
	if !data.ReadUint8LengthPrefixed(&list) || !data.Empty() || list.Empty() {
		return 0, false
	}
	for !list.Empty() {
		var next uint16
		if !list.ReadUint16(&next) {
			return 0, false
		}
		if next>>8 == 3 { // real TLS versions are 0x03xx; this skips reserved dummy values (GREASE, RFC 8701)
			version = max(version, next)
		}
	}
	return version, true
}

// TLSVersionName returns OpenSSL's name for a TLS version, such as "TLSv1.3", or "" if it is unknown.
func TLSVersionName(version uint16) string {
	switch {
	case version == 0x0002:
		return "SSLv2"
	case 0x0300 <= version && version <= 0x0304:
		return [...]string{"SSLv3", "TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"}[version-0x0300]
	}
	return ""
}

// SessionIDPeekLen is how many leading bytes of a TLS connection are enough to contain the ClientHello's session ID.
const SessionIDPeekLen = sessionIDOffset + 1 + maxSessionIDLen

const (
	sessionIDOffset = recordHeaderLen + handshakeHeaderLen + 2 + clientRandomLen // offset of the session ID's length byte
	maxSessionIDLen = 32
)

// SessionID returns the session ID from a ClientHello in the connection's first record, or nil.
func SessionID(first []byte) []byte {
	if len(first) <= sessionIDOffset || first[0] != recordTypeHandshake || first[recordHeaderLen] != typeClientHello {
		return nil
	}
	n := int(first[sessionIDOffset])
	id := first[sessionIDOffset+1:]
	if record := int(first[3])<<8 | int(first[4]); n == 0 || n > maxSessionIDLen || n > len(id) || recordHeaderLen+record < sessionIDOffset+1+n {
		return nil
	}
	return id[:n]
}
