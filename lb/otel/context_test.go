package otel

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// FuzzTraceparent compares the parser with the grammar of W3C Trace Context.
func FuzzTraceparent(f *testing.F) {
	const valid = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	for _, seed := range []string{
		"",
		"\x01\x23\x45\x67\x89\xab\xcd\xef",
		valid,
		valid[:54],
		valid + "-x",
		valid[:53] + "00",
		valid[:53] + "fe",
		valid[:53] + "0g",
		strings.ToUpper(valid),
		"ff" + valid[2:],
		"01" + valid[2:],
		"01" + valid[2:] + "-x",
		"01" + valid[2:] + "x",
		strings.ReplaceAll(valid, "-", "_"),
		"00-" + strings.Repeat("0", 32) + valid[35:],
		valid[:36] + strings.Repeat("0", 16) + "-01",
	} {
		f.Add(seed)
	}
	grammar := regexp.MustCompile(`(?s)^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]([0-9a-f])(-.*)?$`)
	f.Fuzz(func(t *testing.T, value string) {
		got := "invalid"
		want := "invalid"
		if c, ok := parseTraceparent([]byte(value)); ok {
			got = fmt.Sprintf("%x %x %t", c.TraceID, c.ParentID, c.ParentSampled)
		}
		if id := []byte(value)[:len(value)&^3]; string(appendHex(nil, id)) != fmt.Sprintf("%x", id) {
			t.Errorf("appendHex: got %s, want %x", appendHex(nil, id), id)
		}
		m := grammar.FindStringSubmatch(value)
		if m != nil && m[1] != "ff" && (m[1] != "00" || m[5] == "") && strings.Trim(m[2], "0") != "" && strings.Trim(m[3], "0") != "" {
			want = fmt.Sprintf("%s %s %t", m[2], m[3], strings.Contains("13579bdf", m[4]))
		}
		if got != want {
			t.Errorf("%q: got %s, want %s", value, got, want)
		}
	})
}
