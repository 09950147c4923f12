package http2

// Byte classes for header names.
const (
	namePunct      uint8 = 1 << iota // token character (RFC 9110, 5.6.2) other than a letter, digit or hyphen
	nameUnderscore                   // governed by underscores_in_headers
	nameInvalid                      // not allowed in a name, including upper case (RFC 9113, 8.2.1)
)

var nameClass = makeNameClass()

func makeNameClass() (t [256]uint8) {
	for i := range t {
		switch c := byte(i); {
		case 'a' <= c && c <= 'z' || '0' <= c && c <= '9' || c == '-':
		case c == '_':
			t[i] = nameUnderscore
		case isTokenPunct(c):
			t[i] = namePunct
		default:
			t[i] = nameInvalid
		}
	}
	return t
}

func isTokenPunct(c byte) bool {
	const odd = "!#$%&'*+.^`|~"
	for i := range len(odd) {
		if odd[i] == c {
			return true
		}
	}
	return false
}

// classifyName returns the byte classes in a header name. An empty name is invalid.
func classifyName(name string) (seen uint8) {
	if name == "" {
		return nameInvalid
	}
	for i := range len(name) {
		seen |= nameClass[name[i]]
	}
	return seen
}

func isCRLFOrNUL(c byte) bool { return c <= '\r' && (c == '\r' || c == '\n' || c == 0) }

// validValue reports whether v is free of CR, LF and NUL (RFC 9113, 8.2.1). Other control characters are accepted, as
// in nginx.
func validValue(v string) bool {
	for i := range len(v) {
		if isCRLFOrNUL(v[i]) {
			return false
		}
	}
	return true
}

// trimBlanks removes the white space around a value. It belongs to HTTP/1 syntax (RFC 9110, 5.5), but many peers also
// send it in HTTP/2.
func trimBlanks(v string) string {
	for len(v) > 0 && isBlank(v[0]) {
		v = v[1:]
	}
	for len(v) > 0 && isBlank(v[len(v)-1]) {
		v = v[:len(v)-1]
	}
	return v
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

// isConnectionSpecific reports whether name is an HTTP/1 connection-specific header (RFC 9113, 8.2.2).
func isConnectionSpecific(name string) bool {
	switch name {
	case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
		return true
	}
	return false
}

// appendLower appends name in lower case, replacing invalid bytes with hyphens.
func appendLower[T string | []byte](dst []byte, name T) []byte {
	for i := range len(name) {
		c := name[i]
		if 'A' <= c && c <= 'Z' {
			c |= 0x20
		}
		if nameClass[c]&nameInvalid != 0 {
			c = '-'
		}
		dst = append(dst, c)
	}
	return dst
}

// sanitizeValue returns v with CR, LF and NUL replaced by spaces. If there are any, the result is a copy in scratch.
func sanitizeValue(scratch *[]byte, v []byte) []byte {
	for i, c := range v {
		if isCRLFOrNUL(c) {
			return replaceCRLFAndNUL(scratch, v, i)
		}
	}
	return v
}

func replaceCRLFAndNUL(scratch *[]byte, v []byte, from int) []byte {
	dst := append((*scratch)[:0], v...)
	for i := from; i < len(dst); i++ {
		if isCRLFOrNUL(dst[i]) {
			dst[i] = ' '
		}
	}
	*scratch = dst
	return dst
}

// parseContentLength parses a Content-Length value (RFC 9110, 8.6). Only decimal digits are allowed.
func parseContentLength(v string) (n int64, ok bool) {
	if v == "" || len(v) > 18 {
		return 0, false
	}
	for i := range len(v) {
		c := v[i]
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	return n, true
}
