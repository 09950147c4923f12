package accesslog

import (
	"encoding/binary"
	"fmt"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/variable"
)

// Format is a compiled `log_format`. It is immutable and safe for concurrent
// use with different sources.
type Format struct {
	text   *variable.Template
	escape variable.EscapeFunc
}

// Compile resolves the variables of a log format.
func Compile(t variable.Namespace, f *config.LogFormat) (*Format, error) {
	text, err := variable.CompileConfig(t, f.Format)
	if err != nil {
		return nil, err
	}
	switch f.Escape {
	case config.EscapeDefault:
		return &Format{text, appendDefault}, nil
	case config.EscapeJSON:
		return &Format{text, appendJSON}, nil
	case config.EscapeNone:
		return &Format{text, appendUnescaped}, nil
	}
	return nil, fmt.Errorf("log format %q has an unknown escape %d", f.Name, f.Escape)
}

// Append appends a whole log line, including the newline, to dst, which must not be in the source's arena.
func (f *Format) Append(dst []byte, s variable.Source) []byte {
	return append(f.text.AppendEscaped(dst, s, f.escape), '\n')
}

const hexDigits = "0123456789ABCDEF"

// appendDefault implements escape=default. A missing value becomes a hyphen. Quotes, backslashes and bytes that are not
// printable ASCII become \xXX.
func appendDefault(dst, value []byte, found bool) []byte {
	if !found {
		return append(dst, '-')
	}
	from, i := 0, 0
	for i < len(value) {
		if len(value)-i >= 8 && isPlainWord(binary.LittleEndian.Uint64(value[i:])) {
			i += 8
			continue
		}
		// Slow path for a word that needs escaping, and for the tail.
		for end := min(i+8, len(value)); i < end; i++ {
			c := value[i]
			if !escapedByDefault[c] {
				continue
			}
			dst = append(dst, value[from:i]...)
			dst = append(dst, '\\', 'x', hexDigits[c>>4], hexDigits[c&15])
			from = i + 1
		}
	}
	return append(dst, value[from:]...)
}

// isPlainWord reports whether none of the eight bytes in w needs default escaping. That is the common case, and log
// lines are long enough for the fast path to matter.
func isPlainWord(w uint64) bool {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	quote, slash, del := w^('"'*ones), w^('\\'*ones), w^(0x7f*ones)
	// x-ones sets the high bit of each zero byte of x, and w-' '*ones that of each control byte. A borrow causes false
	// positives only above a true one.
	found := (w-' '*ones)&^w | (quote-ones)&^quote | (slash-ones)&^slash | (del-ones)&^del | w
	return found&highs == 0
}

// appendJSON implements escape=json. A missing value becomes empty. Invalid UTF-8, which JSON does not allow, becomes
// U+FFFD.
func appendJSON(dst, value []byte, _ bool) []byte {
	from := 0
	for i := 0; i < len(value); i++ {
		c := value[i]
		if !specialInJSON[c] {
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
			dst = AppendJSONEscape(dst, c)
		}
		from = i + 1
	}
	return append(dst, value[from:]...)
}

// AppendJSONEscape appends the JSON escape sequence for a quote, backslash or control character.
func AppendJSONEscape(dst []byte, c byte) []byte {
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

func appendUnescaped(dst, value []byte, _ bool) []byte { return append(dst, value...) }

// Read-only lookup tables of the bytes that each escape mode must handle.
var (
	escapedByDefault = makeByteSet(func(c byte) bool { return c < ' ' || c > '~' || c == '"' || c == '\\' })
	specialInJSON    = makeByteSet(func(c byte) bool { return c < ' ' || c == '"' || c == '\\' || c >= utf8.RuneSelf })
)

func makeByteSet(is func(byte) bool) (table [256]bool) {
	for c := range table {
		table[c] = is(byte(c))
	}
	return table
}
