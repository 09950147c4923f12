package errorlog

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

func FuzzJSONLine(f *testing.F) {
	f.Add("connect() failed (111: Connection refused)", "GET /\"\\\xff\x1b\n", uint8(1))
	f.Add("(007: X)"+strings.Repeat("é", 3000), strings.Repeat("\x00", 3000), uint8(2))
	f.Add("many tags", strings.Repeat("x", 100), uint8(200))
	f.Fuzz(func(t *testing.T, message, value string, n uint8) {
		fields := make([]ContextField, n)
		for i := range fields {
			fields[i] = ContextField{Name: "tag", Value: []byte(value)}
		}
		line := new(Logger).appendJSONLine(nil, Error, 1, message, fields)
		if !json.Valid(line) || !utf8.Valid(line) || len(line) > maxLineLen || strings.IndexAny(string(line), "\n\x1b") != len(line)-1 {
			t.Errorf("got %q, want one line of JSON with at most %d bytes", line, maxLineLen)
		}
	})
}
