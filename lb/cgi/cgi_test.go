package cgi

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
)

const maxHeader = 128

// parse returns the length of the header in text and describes the response. The description is empty if the header is
// incomplete.
func parse(text []byte) (n int, result string) {
	var h request.Header
	var line http1.StatusLine
	n, err := ParseResponseOrHTTP(&h, &line, text, &http1.Limits{MaxStartLineSize: maxHeader, MaxFieldSize: maxHeader, MaxHeaderSize: maxHeader})
	if err != nil {
		return 0, "error: " + err.Reason
	}
	if n == 0 {
		return 0, ""
	}
	_, length, err := ResponseFraming(request.MethodGet, line.Status, &h)
	if err != nil {
		return 0, "error: " + err.Reason
	}
	return n, fmt.Sprintf("%d %q length %d", line.Status, h.Bytes(line.Reason), length)
}

func responseCases() map[string]string {
	return map[string]string{
		"\r\n":                                     `200 "" length -1`,
		"A: b\n\nbody":                             `200 "" length -1`,
		"Bare\r\nContent-Length: 3\r\n\r\n":        `200 "" length 3`,
		"Location: /a\r\n\r\n":                     `302 "" length -1`,
		"Location: /a\r\nstatus: 201\r\n\r\n":      `201 "" length -1`,
		"Status: 404 No Such Page\r\n\r\n":         `404 "No Such Page" length -1`,
		"Transfer-Encoding: chunked\r\n\r\n":       `200 "" length -1`,
		"HTTP/1.0 403 No\nStatus: 200\n\n":         `403 "No" length -1`,
		"A: b\r\n":                                 "",
		"Status: 4040\r\n\r\n":                     `404 "" length -1`,
		"Status: 200OK\n\n":                        `200 "" length -1`,
		"Status: 404\tGone\n\n":                    `404 "Gone" length -1`,
		"HTTP/2.0 201 Made\n\n":                    `201 "Made" length -1`,
		"HTTP/1.1 200OK\n\n":                       `200 "" length -1`,
		"charset=utf-8\r\r\n\n":                    `200 "" length -1`,
		"Content-Length:\n\n":                      `200 "" length -1`,
		"Content-Length: 1\nContent-Length: 1\n\n": `200 "" length 1`,
		"Content-Length: 1\nContent-Length: 2\n\n": `error: upstream sent invalid "Content-Length" header: "1"`,
		"Status: 099\r\n\r\n":                      `error: upstream sent invalid status "099"`,
		"Status: OK\r\n\r\n":                       `error: upstream sent invalid status "OK"`,
		"Hello world\n\n":                          `error: upstream sent invalid header: "Hello world"`,
		"A: b\r\n c\r\n\r\n":                       `error: upstream sent invalid header: " c"`,
		"Content-Length: -1\r\n\r\n":               `error: upstream sent invalid "Content-Length" header: "-1"`,
		strings.Repeat("A: b\n", 26):               "error: upstream sent too big header",
	}
}

func TestParseResponse(t *testing.T) {
	for text, want := range responseCases() {
		if _, got := parse([]byte(text)); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

// FuzzParseResponse checks that the parser never waits beyond its limit, and that more input does not change a result.
func FuzzParseResponse(f *testing.F) {
	for text := range responseCases() {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		n, whole := parse(text)
		if whole == "" && len(text) >= maxHeader {
			t.Fatal("the parser waits for more than the header limit")
		}
		if n > 0 && !bytes.HasSuffix(text[:n], []byte("\n")) {
			t.Fatalf("the header ends within a line, at %d", n)
		}
		for end := range min(len(text), 2*maxHeader) {
			if m, part := parse(text[:end]); part != "" && (m != n || (n > 0 && part != whole)) {
				t.Fatalf("%d bytes give %s, all give %s", end, part, whole)
			}
		}
	})
}

func TestParamNames(t *testing.T) {
	if got := AppendParamName([]byte("x"), "x-Real-ip_2"); string(got) != "xHTTP_X_REAL_IP_2" {
		t.Errorf("got %s", got)
	}
	if name, ok := HeaderName("HTTP_IF_RANGE"); name != "IF-RANGE" || !ok {
		t.Errorf("got %s, %v", name, ok)
	}
	if _, ok := HeaderName("HTTPS"); ok {
		t.Error("HTTPS is mistaken for a header")
	}
}
