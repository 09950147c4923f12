package proxy

import (
	"strings"
	"testing"
)

func TestEventScannerFindsEndOfEvent(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ sent, rest string }{
		{"", ""},
		{"data: a\n\n", ""},
		{"data: a\r\r", ""},
		{"data: a\n\n: ping\n", ""},
		{": pi", "ng\n"},
		{"data: a\n\nda", "ta: b\n\n"},
		{"data: a\n", ": ping\nid: 1\n\n"},
		{"data: a\r", "\n\r\n"},
		{"data: a\r\n", "data: b\r\n\r\n"},
	} {
		var e eventScanner
		e.scan([]byte(c.sent))
		if n := e.scanToEndOfEvent([]byte(c.rest + "data: next\n\n")); n != len(c.rest) || !e.isBetweenEvents() {
			t.Errorf("after %q, the event ends in %d bytes, want %q", c.sent, n, c.rest)
		}
	}
}

// FuzzEventScanner compares the scanner with one that splits lines, wherever the chunks end.
func FuzzEventScanner(f *testing.F) {
	f.Add("data: a\r\n\r\n: b\nid: 1\n\n:", uint8(9))
	f.Fuzz(func(t *testing.T, text string, split uint8) {
		lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text), "\n")
		isInEvent := false
		for _, line := range lines[:len(lines)-1] {
			isInEvent = line != "" && (isInEvent || line[0] != ':')
		}
		want := !isInEvent && lines[len(lines)-1] == ""
		var e eventScanner
		at := min(int(split), len(text))
		e.scan([]byte(text[:at]))
		e.scan([]byte(text[at:]))
		if e.isBetweenEvents() != want {
			t.Errorf("%q: got %+v", text, e)
		}
	})
}
