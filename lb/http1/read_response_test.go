package http1

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/request"
)

func TestParseResponseAccepts(t *testing.T) {
	t.Parallel()
	tests := []struct {
		in      string
		version request.Version
		status  int
		reason  string
		fields  string // as forwarded
	}{
		{"HTTP/1.1 200 OK|A: b||", request.HTTP11, 200, "OK", "A: b|"},
		{"HTTP/1.0 404 Not Found||", request.HTTP10, 404, "Not Found", ""},
		{"HTTP/2.0 200 OK||", request.HTTP11, 200, "OK", ""},
		{"HTTP/3.0  200\tOK||", request.HTTP11, 200, "OK", ""},
		{"HTTP/1.1 403.1 Denied||", request.HTTP11, 403, "", ""},
		{"HTTP/1.1 200 OK|A:b|C: d\r|E\r||", request.HTTP11, 200, "OK", "A: b|C: d|"},
		{"HTTP/1.1 200||", request.HTTP11, 200, "", ""},
		{"HTTP/1.1 200 ||", request.HTTP11, 200, "", ""},
		{"HTTP/1.1 999 \xfcber  alles||", request.HTTP11, 999, "\xfcber  alles", ""},
		{"HTTP/1.1 200 OK\nA: b\nC: d\n\n", request.HTTP11, 200, "OK", "A: b|C: d|"},
		{"HTTP/1.1 200 OK|A :b|C\t: d||", request.HTTP11, 200, "OK", "A: b|C: d|"},
		{"HTTP/1.1 200 OK|a_b: c|d.e: f||", request.HTTP11, 200, "OK", "a_b: c|d.e: f|"},
		{"HTTP/1.1 200 OK|A: b|no field|X-Y|C(d): e|F/G: h|I: j||", request.HTTP11, 200, "OK", "A: b|I: j|"},
	}
	for _, tt := range tests {
		var h request.Header
		var line StatusLine
		in := strings.ReplaceAll(tt.in, "|", "\r\n")
		n, err := ParseResponse(&h, &line, []byte(in), nginxLimits())
		if err != nil || n != len(in) {
			t.Errorf("%q: n %d, err %v", tt.in, n, err)
			continue
		}
		got := strings.ReplaceAll(string(h.AppendFields(nil)), "\r\n", "|")
		if line.Version != tt.version || line.Status != tt.status || string(h.Bytes(line.Reason)) != tt.reason || got != tt.fields {
			t.Errorf("%q: %+v %q, fields %q", tt.in, line, h.Bytes(line.Reason), got)
		}
		for i := range n {
			if m, err := ParseResponse(&h, &line, []byte(in[:i]), nginxLimits()); m != 0 || err != nil {
				t.Errorf("%q: after %d bytes: n %d, err %v", tt.in, i, m, err)
			}
		}
	}
}

func TestParseResponseRefuses(t *testing.T) {
	t.Parallel()
	small := &Limits{MaxStartLineSize: 32, MaxFieldSize: 32, MaxHeaderSize: 32, MaxFields: 2}
	tests := []struct{ in, reason string }{
		{"<html>", "no valid HTTP/1.0 header"},
		{"ICY 200 OK||", "no valid HTTP/1.0 header"},
		{"HTTP/0.9 200 OK||", "no valid HTTP/1.0 header"},
		{"HTTP/2 200 OK||", "no valid HTTP/1.0 header"},
		{"HTTP/1.1 2|", "no valid HTTP/1.0 header"},
		{"HTTP/1.1 20 OK||", "no valid HTTP/1.0 header"},
		{"HTTP/1.1 2000 OK||", "no valid HTTP/1.0 header"},
		{"HTTP/1.1 099 OK||", "no valid HTTP/1.0 header"},
		{"HTTP/1.1 200 O\x00K||", "no valid HTTP/1.0 header"},
		{"HTTP/1.1 200 O\rK||", "no valid HTTP/1.0 header"},
		{"|HTTP/1.1 200 OK||", "no valid HTTP/1.0 header"},
		{"HTTP/1.1 200 OK|: a||", "invalid header"},
		{"HTTP/1.1 200 OK|A: b| c||", "invalid header"},
		{"HTTP/1.1 200 OK|A: b\x00||", "invalid header"},
		{"HTTP/1.1 200 OK|A: b\rC: d||", "invalid header"},
		{"HTTP/1.1 200 a very long reason it is||", "too big header"},
		{"HTTP/1.1 200 a reason of 32 bytes", "too big header"},
		{"HTTP/1.1 200 OK|A: b|C: ddddddddddddd||", "too big header"},
		{"HTTP/1.1 200 OK|A:|B:|C:||", "too many header lines"},
	}
	for _, tt := range tests {
		var h request.Header
		var line StatusLine
		n, err := ParseResponse(&h, &line, []byte(crlf(tt.in)), small)
		if err == nil {
			t.Errorf("%q: accepted %d bytes", tt.in, n)
			continue
		}
		if err.Status != 502 || err.Source != request.Upstream || !strings.HasPrefix(err.Reason, "upstream sent "+tt.reason) {
			t.Errorf("%q: got %d %s", tt.in, err.Status, err)
		}
	}
}
