// Package ascii folds case and trims white space for ASCII only, as nginx and the HTTP and DNS specifications do.
//
// The equivalent functions in strings and bytes decode UTF-8: they fold "Ä" to "ä" and the Kelvin sign to "k", trim
// no-break spaces, and replace invalid bytes, which changes offsets. This package leaves every byte above 0x7f
// unchanged.
package ascii

import "strings"

// Text is a string or a byte slice.
type Text interface{ ~string | ~[]byte }

// LowerByte returns c in lower case.
func LowerByte(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		return c + ('a' - 'A')
	}
	return c
}

// ToLower returns s in lower case. If nothing changes, it returns s itself and not a copy.
func ToLower[T Text](s T) T { return flipCase(s, 'A', 'Z') }

// ToUpper returns s in upper case. If nothing changes, it returns s itself and not a copy.
func ToUpper[T Text](s T) T { return flipCase(s, 'a', 'z') }

func flipCase[T Text](s T, first, last byte) T {
	var out []byte
	for i := range len(s) {
		if c := s[i]; first <= c && c <= last {
			if out == nil {
				out = append(out, s...)
			}
			out[i] = c ^ ('a' - 'A')
		}
	}
	if out == nil {
		return s
	}
	return T(out)
}

// EqualFold reports whether a and b are equal, ignoring case.
func EqualFold[A, B Text](a A, b B) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if LowerByte(a[i]) != LowerByte(b[i]) {
			return false
		}
	}
	return true
}

func isSpace(c rune) bool { return c == ' ' || ('\t' <= c && c <= '\r') }

// TrimSpace returns s without leading and trailing white space.
func TrimSpace[T Text](s T) T {
	for len(s) > 0 && isSpace(rune(s[0])) {
		s = s[1:]
	}
	for len(s) > 0 && isSpace(rune(s[len(s)-1])) {
		s = s[:len(s)-1]
	}
	return s
}

// Fields splits s at runs of white space.
func Fields(s string) []string { return strings.FieldsFunc(s, isSpace) }
