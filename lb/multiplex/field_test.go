package multiplex

import (
	"strings"
	"testing"
)

func TestNamesAndValues(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]uint8{
		"accept": 0, "x-1": 0, "a_b": nameByteUnderscore, "a+b": nameBytePunct, "": nameByteInvalid, "Accept": nameByteInvalid, "a b": nameByteInvalid,
		"a:": nameByteInvalid, "a\x00": nameByteInvalid, "ä": nameByteInvalid, "a\r\nb": nameByteInvalid,
	} {
		if got := headerNameByteClasses(name); got&nameByteInvalid != want&nameByteInvalid || (want&nameByteInvalid == 0 && got != want) {
			t.Errorf("%q: %b, want %b", name, got, want)
		}
	}
	for value, want := range map[string]bool{
		"": true, "a": true, "a b\tc": true, " a": true, "\x01\x7f": true, "a\r": false, "a\nb": false, "a\x00b": false,
		"ä\xff": true,
	} {
		if ValidValue(value) != want {
			t.Errorf("%q is not %v", value, want)
		}
	}
	if got := AppendLower(nil, "X-A:b\r\n_É"); string(got) != "x-a-b--_--" {
		t.Errorf("%q", got)
	}
	var scratch []byte
	if got := sanitizeValue(&scratch, []byte("a\r\nb\x00")); string(got) != "a  b " {
		t.Errorf("%q", got)
	}
	for v, want := range map[string]int64{"0": 0, "12": 12, "": -1, "+1": -1, "1 ": -1, strings.Repeat("9", 19): -1} {
		if n, ok := ParseContentLength(v); ok != (want >= 0) || (ok && n != want) {
			t.Errorf("%q: %d %v", v, n, ok)
		}
	}
}

func TestPriority(t *testing.T) {
	t.Parallel()
	for v, want := range map[string]Priority{
		"": {3}, "u=1": {1}, "u=7, i": {7}, "i": {3}, "u=8": {3}, "i=?0, u=0": {0},
		"u=1,u=2": {2}, "x, y=3;a=\"b\", u=5 ": {5}, "i=1": {3}, ",,,": {3},
	} {
		if got := ParsePriority(v); got != want {
			t.Errorf("%q: %+v", v, got)
		}
	}
}
