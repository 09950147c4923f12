package multiplex

import (
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// Byte classes for header names.
const (
	nameBytePunct      uint8 = 1 << iota // token character (RFC 9110, 5.6.2) other than a letter, digit or hyphen
	nameByteUnderscore                   // "_", allowed only with underscores_in_headers
	nameByteInvalid                      // not allowed in a name, including upper case (RFC 9113, 8.2.1)
)

var nameByteClasses = makeNameByteClasses()

func makeNameByteClasses() (t [256]uint8) {
	for i := range t {
		switch c := byte(i); {
		case ('a' <= c && c <= 'z') || ('0' <= c && c <= '9') || c == '-':
		case c == '_':
			t[i] = nameByteUnderscore
		case strings.IndexByte("!#$%&'*+.^`|~", c) >= 0:
			t[i] = nameBytePunct
		default:
			t[i] = nameByteInvalid
		}
	}
	return t
}

// headerNameByteClasses returns the byte classes in a header name. An empty name is invalid.
func headerNameByteClasses(name string) (classes uint8) {
	if name == "" {
		return nameByteInvalid
	}
	for i := range len(name) {
		classes |= nameByteClasses[name[i]]
	}
	return classes
}

// ValidName reports whether name is a lower-case token.
func ValidName(name string) bool { return headerNameByteClasses(name)&nameByteInvalid == 0 }

func isCRLFOrNUL(c byte) bool { return c <= '\r' && (c == '\r' || c == '\n' || c == 0) }

// ValidValue reports whether v is free of CR, LF and NUL (RFC 9113, 8.2.1). Other control characters are accepted, as
// in nginx.
func ValidValue(v string) bool {
	for i := range len(v) {
		if isCRLFOrNUL(v[i]) {
			return false
		}
	}
	return true
}

// TrimBlanks removes the white space around a header value. Only HTTP/1 allows it (RFC 9110, 5.5), but many peers also
// send it over HTTP/2 and HTTP/3.
func TrimBlanks(v string) string {
	for len(v) > 0 && isBlank(v[0]) {
		v = v[1:]
	}
	for len(v) > 0 && isBlank(v[len(v)-1]) {
		v = v[:len(v)-1]
	}
	return v
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

// IsConnectionSpecific reports whether name is an HTTP/1 connection-specific header (RFC 9113, 8.2.2).
func IsConnectionSpecific(name string) bool {
	switch name {
	case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
		return true
	}
	return false
}

// AppendLower appends name in lower case, replacing invalid bytes with hyphens.
func AppendLower[T string | []byte](dst []byte, name T) []byte {
	for i := range len(name) {
		c := ascii.LowerByte(name[i])
		if nameByteClasses[c]&nameByteInvalid != 0 {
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

// ParseContentLength parses a Content-Length value (RFC 9110, 8.6). Only decimal digits are allowed.
func ParseContentLength(v string) (n int64, ok bool) {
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
