package http1

import (
	"encoding/binary"
	"math/bits"
)

// Byte classes for header names. Those that can occur in a name are bit flags, so one pass collects all classes
// present.
const (
	nameUnderscore = 1 << iota // nginx: valid with underscores_in_headers
	nameToken                  // valid in RFC 9110, 5.6.2, but not for nginx
	nameNonToken               // printable or non-ASCII, but not a token character
	nameColon                  // colon
	nameForbidden              // control bytes and space
)

// Bits of byteClass.
const (
	byteMethod = 1 << iota // valid in a method, as in nginx: A-Z _ -
	byteScheme             // valid in a URI scheme (RFC 3986, 3.1)
	byteHost               // valid in a host's reg-name (RFC 3986, 3.2.2)
	byteDigit
	byteHex
	byteUpper
)

var (
	nameClass = makeNameClass()
	byteClass = makeByteClass()
)

func makeNameClass() (t [256]uint8) {
	for i := range t {
		c := byte(i)
		switch {
		case c <= ' ' || c == 0x7f:
			t[i] = nameForbidden
		case c == ':':
			t[i] = nameColon
		case c == '_':
			t[i] = nameUnderscore
		case isAlpha(c) || isDigit(c) || c == '-':
			t[i] = 0
		case isOneOf(c, "!#$%&'*+.^`|~"):
			t[i] = nameToken
		default:
			t[i] = nameNonToken
		}
	}
	return t
}

func makeByteClass() (t [256]uint8) {
	for i := range t {
		c := byte(i)
		upper := 'A' <= c && c <= 'Z'
		if upper || c == '_' || c == '-' {
			t[i] |= byteMethod
		}
		if isAlpha(c) || isDigit(c) || isOneOf(c, "+-.") {
			t[i] |= byteScheme
		}
		// unreserved and sub-delims; the dot is handled separately. Percent-encoding is excluded because two parsers
		// could disagree about such a host.
		if isAlpha(c) || isDigit(c) || isOneOf(c, "-_~!$&'()*+,;=") {
			t[i] |= byteHost
		}
		if isDigit(c) {
			t[i] |= byteDigit
		}
		if _, ok := unhex(c); ok {
			t[i] |= byteHex
		}
		if upper {
			t[i] |= byteUpper
		}
	}
	return t
}

func isAlpha(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

func isOneOf(c byte, set string) bool {
	for i := range len(set) {
		if set[i] == c {
			return true
		}
	}
	return false
}

// unhex returns the value of a hexadecimal digit.
func unhex(c byte) (v byte, ok bool) {
	switch {
	case '0' <= c && c <= '9':
		return c - '0', true
	case 'a' <= c|0x20 && c|0x20 <= 'f':
		return c | 0x20 - 'a' + 10, true
	}
	return 0, false
}

// swarOnes has 1 in every byte. Multiplying a byte by it fills a word with that byte.
const swarOnes = 0x0101010101010101

// skipText returns the index of the first control character (below 0x20, or 0x7f) at or after i, or len(b).
func skipText(b []byte, i int) int { return skipAtLeast(b, i, 0x20) }

// skipVisible returns the index of the first control character or space at or after i, or len(b).
func skipVisible(b []byte, i int) int { return skipAtLeast(b, i, 0x21) }

// skipAtLeast finds the first byte that is below low or equals 0x7f, eight bytes at a time. A carry from a preceding
// 0xff can cause a false match, in which case the rest is scanned byte by byte.
func skipAtLeast(b []byte, i int, low byte) int {
	rest := b[i:]
	lows := swarOnes * uint64(low)
	n := 0
	for ; n <= len(rest)-8; n += 8 {
		x := binary.LittleEndian.Uint64(rest[n:])
		if m := ((x - lows) | (x + swarOnes)) &^ x & (swarOnes << 7); m != 0 {
			n += bits.TrailingZeros64(m) >> 3
			break
		}
	}
	for n < len(rest) && rest[n] >= low && rest[n] != 0x7f {
		n++
	}
	return i + n
}

// indexColon returns the index of the first colon, or len(b). The lowest set bit of each mask is exact.
func indexColon(b []byte) int {
	n := 0
	for ; n <= len(b)-8; n += 8 {
		x := binary.LittleEndian.Uint64(b[n:]) ^ swarOnes*':'
		if m := (x - swarOnes) &^ x & (swarOnes << 7); m != 0 {
			return n + bits.TrailingZeros64(m)>>3
		}
	}
	for n < len(b) && b[n] != ':' {
		n++
	}
	return n
}

// skipName returns the index of the first byte at or after i that is not a letter, digit or hyphen, or len(b). It scans
// eight bytes at a time. Each range check adds to the low seven bits of a byte and tests the eighth, so no carry
// reaches the next byte.
func skipName(b []byte, i int) int {
	const high = swarOnes << 7
	rest := b[i:]
	n := 0
	for ; n <= len(rest)-8; n += 8 {
		x := binary.LittleEndian.Uint64(rest[n:])
		y := x &^ high
		z := y | swarOnes*0x20
		letter := (z + swarOnes*(0x80-'a')) &^ (z + swarOnes*(0x7f-'z'))
		digit := (y + swarOnes*(0x80-'0')) &^ (y + swarOnes*(0x7f-'9'))
		hyphen := ^((y ^ swarOnes*'-') + swarOnes*0x7f)
		if m := ^(letter | digit | hyphen) | x; m&high != 0 {
			return i + n + bits.TrailingZeros64(m&high)>>3
		}
	}
	for n < len(rest) && nameClass[rest[n]] == 0 {
		n++
	}
	return i + n
}
