package accesslog

import (
	"encoding/binary"
	"fmt"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/internal/jsonescape"
	"github.com/weir-lb/weir/lb/variable"
)

// Format is a compiled `log_format`. It is immutable and safe for concurrent
// use with different sources.
type Format struct {
	template *variable.Template
	escape   variable.EscapeFunc
}

// Compile resolves the variables of a log format.
func Compile(t variable.Namespace, f *config.LogFormat) (*Format, error) {
	text, err := variable.CompileConfig(t, f.Format)
	if err != nil {
		return nil, err
	}
	switch f.Escape {
	case config.EscapeDefault:
		return &Format{text, appendDefaultEscaped}, nil
	case config.EscapeJSON:
		return &Format{text, appendJSONEscaped}, nil
	case config.EscapeNone:
		return &Format{text, appendUnescaped}, nil
	}
	return nil, fmt.Errorf("log format %q has an unknown escape %d", f.Name, f.Escape)
}

// Append appends a whole log line, including the newline, to dst. dst must not be allocated from s's arena (its
// per-request allocator).
func (f *Format) Append(dst []byte, s variable.Source) []byte {
	return append(f.template.AppendEscaped(dst, s, f.escape), '\n')
}

const hexDigits = "0123456789ABCDEF"

// appendDefaultEscaped implements escape=default. A missing value becomes a hyphen. Quotes, backslashes and bytes that are not
// printable ASCII become \xXX.
func appendDefaultEscaped(dst, value []byte, found bool) []byte {
	if !found {
		return append(dst, '-')
	}
	from, i := 0, 0
	for i < len(value) {
		if len(value)-i >= 8 && needsNoEscaping(binary.LittleEndian.Uint64(value[i:])) {
			i += 8
			continue
		}
		// Slow path for a word that needs escaping, and for the tail.
		for end := min(i+8, len(value)); i < end; i++ {
			c := value[i]
			if !defaultEscapeTable[c] {
				continue
			}
			dst = append(dst, value[from:i]...)
			dst = append(dst, '\\', 'x', hexDigits[c>>4], hexDigits[c&15])
			from = i + 1
		}
	}
	return append(dst, value[from:]...)
}

// needsNoEscaping reports whether none of the eight bytes in w needs default escaping. That is the common case, and log
// lines are long enough for the fast path to matter.
func needsNoEscaping(w uint64) bool {
	const lowBitOfEachByte, highBitOfEachByte = 0x0101010101010101, 0x8080808080808080
	quote := w ^ ('"' * lowBitOfEachByte)
	slash := w ^ ('\\' * lowBitOfEachByte)
	del := w ^ (0x7f * lowBitOfEachByte)
	// Each term tests all eight bytes at once. Subtracting 1 from every byte sets the high bit of a byte that was zero,
	// and subtracting ' ' sets that of a control character. A borrow can flag a byte wrongly only if a lower byte is a
	// real match.
	found := (w-' '*lowBitOfEachByte)&^w | (quote-lowBitOfEachByte)&^quote | (slash-lowBitOfEachByte)&^slash | (del-lowBitOfEachByte)&^del | w
	return found&highBitOfEachByte == 0
}

// appendJSONEscaped implements escape=json. A missing value becomes empty.
func appendJSONEscaped(dst, value []byte, _ bool) []byte { return jsonescape.Append(dst, value) }

func appendUnescaped(dst, value []byte, _ bool) []byte { return append(dst, value...) }

// defaultEscapeTable is the read-only set of bytes that escape=default replaces.
var defaultEscapeTable = func() (table [256]bool) {
	for c := range table {
		table[c] = c < ' ' || c > '~' || c == '"' || c == '\\'
	}
	return table
}()
