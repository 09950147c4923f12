package preread

// SessionIDPrefixLen is how many leading bytes of a TLS connection are enough to contain the ParseClientHello's session ID.
const SessionIDPrefixLen = sessionIDOffset + 1 + maxSessionIDLen

const (
	sessionIDOffset = recordHeaderLen + messageHeaderLen + 2 + randomLen // offset of the session ID's length byte
	maxSessionIDLen = 32
)

// SessionID returns the session ID from a ParseClientHello in the connection's first record, or nil.
func SessionID(first []byte) []byte {
	if len(first) <= sessionIDOffset || first[0] != recordTypeHandshake || first[recordHeaderLen] != typeClientHello {
		return nil
	}
	n, id := int(first[sessionIDOffset]), first[sessionIDOffset+1:]
	if record := int(first[3])<<8 | int(first[4]); n == 0 || n > maxSessionIDLen || n > len(id) || recordHeaderLen+record < sessionIDOffset+1+n {
		return nil
	}
	return id[:n]
}
