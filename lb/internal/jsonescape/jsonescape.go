// Package jsonescape escapes text for JSON strings without allocating.
package jsonescape

import "unicode/utf8"

const hexDigits = "0123456789ABCDEF"

// Append appends the escaped value, without quotes. Invalid UTF-8, which JSON does not allow, becomes U+FFFD.
func Append(dst, value []byte) []byte {
	from := 0
	for i := 0; i < len(value); i++ {
		c := value[i]
		if c >= ' ' && c < utf8.RuneSelf && c != '"' && c != '\\' {
			continue
		}
		if c >= utf8.RuneSelf {
			if r, n := utf8.DecodeRune(value[i:]); r != utf8.RuneError || n > 1 {
				i += n - 1
				continue
			}
		}
		dst = append(dst, value[from:i]...)
		if c >= utf8.RuneSelf {
			dst = append(dst, `\ufffd`...)
		} else {
			dst = AppendByte(dst, c)
		}
		from = i + 1
	}
	return append(dst, value[from:]...)
}

// AppendByte appends the JSON escape sequence for a quote, backslash or control character.
func AppendByte(dst []byte, c byte) []byte {
	switch c {
	case '"', '\\':
		return append(dst, '\\', c)
	case '\n':
		return append(dst, '\\', 'n')
	case '\r':
		return append(dst, '\\', 'r')
	case '\t':
		return append(dst, '\\', 't')
	case '\b':
		return append(dst, '\\', 'b')
	case '\f':
		return append(dst, '\\', 'f')
	}
	return append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
}
