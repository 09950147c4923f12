package http1

import (
	"encoding/binary"
	"math/bits"
	"strings"

	"github.com/weir-lb/weir/lb/request"
)

// Byte classes for header names. Those that can occur in a name are bit flags, so one pass collects all classes
// present.
const (
	nameByteUnderscore = 1 << iota // valid in nginx only with underscores_in_headers
	nameBytePunct                  // a token character (RFC 9110, 5.6.2) that nginx considers invalid
	nameByteNonToken               // printable or non-ASCII, but not a token character
	nameByteColon
	nameByteForbidden // control bytes and space
)

// Bits of byteClass.
const (
	validInMethod = 1 << iota // valid in a method, as in nginx: A-Z _ -
	validInScheme             // valid in a URI scheme (RFC 3986, 3.1)
	validInHost               // valid in a host's reg-name (RFC 3986, 3.2.2)
	byteIsHexDigit
	byteIsUpperCase
)

var (
	nameByteClasses = makeNameByteClasses()
	byteClass       = makeByteClass()
)

func makeNameByteClasses() (t [256]uint8) {
	for i := range t {
		c := byte(i)
		switch {
		case c <= ' ' || c == 0x7f:
			t[i] = nameByteForbidden
		case c == ':':
			t[i] = nameByteColon
		case c == '_':
			t[i] = nameByteUnderscore
		case isAlpha(c) || isDigit(c) || c == '-':
			t[i] = 0
		case isOneOf(c, "!#$%&'*+.^`|~"):
			t[i] = nameBytePunct
		default:
			t[i] = nameByteNonToken
		}
	}
	return t
}

func makeByteClass() (t [256]uint8) {
	for i := range t {
		c := byte(i)
		upper := 'A' <= c && c <= 'Z'
		if upper || c == '_' || c == '-' {
			t[i] |= validInMethod
		}
		if isAlpha(c) || isDigit(c) || isOneOf(c, "+-.") {
			t[i] |= validInScheme
		}
		// A host may contain RFC 3986's unreserved and sub-delims characters; the dot is handled separately.
		// Percent-encoding is excluded because two parsers could disagree about such a host.
		if isAlpha(c) || isDigit(c) || isOneOf(c, "-_~!$&'()*+,;=") {
			t[i] |= validInHost
		}
		if _, ok := request.Unhex(c); ok {
			t[i] |= byteIsHexDigit
		}
		if upper {
			t[i] |= byteIsUpperCase
		}
	}
	return t
}

func isAlpha(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

func isOneOf(c byte, set string) bool { return strings.IndexByte(set, c) >= 0 }

// oneInEveryByte has 1 in every byte. Multiplying a byte by it fills a word with that byte.
const oneInEveryByte = 0x0101010101010101

// highBits has the highest bit of every byte set.
const highBits = oneInEveryByte << 7

// indexControlChar returns the index of the first control character (below 0x20, or 0x7f), or len(b).
func indexControlChar(b []byte) int { return indexByteBelowOrDEL(b, 0x20) }

// indexSpaceOrControl returns the index of the first control character or space at or after i, or len(b).
func indexSpaceOrControl(b []byte, i int) int { return i + indexByteBelowOrDEL(b[i:], 0x21) }

// indexByteBelowOrDEL finds the first byte that is below low or equals 0x7f, eight bytes at a time. Only a match can borrow
// from the next byte, so the lowest bit of the match mask is never a false positive.
func indexByteBelowOrDEL(b []byte, low byte) (n int) {
	for ; n <= len(b)-8; n += 8 {
		x := binary.LittleEndian.Uint64(b[n:])
		if m := ((x - oneInEveryByte*uint64(low)) | (x&^highBits + oneInEveryByte)) &^ x & highBits; m != 0 {
			return n + bits.TrailingZeros64(m)>>3
		}
	}
	for n < len(b) && b[n] >= low && b[n] != 0x7f {
		n++
	}
	return n
}

// indexColon returns the index of the first colon, or len(b). It scans eight bytes at a time; only the lowest bit of
// the match mask is used, which is never a false positive.
func indexColon(b []byte) int {
	n := 0
	for ; n <= len(b)-8; n += 8 {
		x := binary.LittleEndian.Uint64(b[n:]) ^ oneInEveryByte*':'
		if m := (x - oneInEveryByte) &^ x & highBits; m != 0 {
			return n + bits.TrailingZeros64(m)>>3
		}
	}
	for n < len(b) && b[n] != ':' {
		n++
	}
	return n
}

// indexNonNameByte returns the index of the first byte at or after i that is not a letter, digit or hyphen, or len(b). It scans
// eight bytes at a time. Each range check adds to the low seven bits of a byte and tests the eighth, so no carry
// reaches the next byte.
func indexNonNameByte(b []byte, i int) int {
	rest := b[i:]
	n := 0
	for ; n <= len(rest)-8; n += 8 {
		x := binary.LittleEndian.Uint64(rest[n:])
		y := x &^ highBits
		z := y | oneInEveryByte*0x20
		letter := (z + oneInEveryByte*(0x80-'a')) &^ (z + oneInEveryByte*(0x7f-'z'))
		digit := (y + oneInEveryByte*(0x80-'0')) &^ (y + oneInEveryByte*(0x7f-'9'))
		hyphen := ^((y ^ oneInEveryByte*'-') + oneInEveryByte*0x7f)
		if m := ^(letter | digit | hyphen) | x; m&highBits != 0 {
			return i + n + bits.TrailingZeros64(m&highBits)>>3
		}
	}
	for n < len(rest) && nameByteClasses[rest[n]] == 0 {
		n++
	}
	return i + n
}
