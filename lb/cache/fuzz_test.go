package cache

import (
	"bytes"
	"testing"

	"github.com/weir-lb/weir/lb/request"
)

func newHeader(lines ...string) *request.Header {
	h := &request.Header{}
	h.Reset(nil)
	for i := 0; i+1 < len(lines); i += 2 {
		h.Add([]byte(lines[i]), []byte(lines[i+1]))
	}
	return h
}

// FuzzControl checks that durations stay in range for any Cache-Control value, and that later text cannot cancel a
// restrictive directive.
func FuzzControl(f *testing.F) {
	for _, s := range []string{
		"max-age=10", `private="a, b", no-cache="set-cookie"`, "max-age=99999999999999999999", `x="`, "a=b=c,,, ;", "max-stale", "max-age=-1",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, value string) {
		c := parseCacheControl(newHeader("Cache-Control", value))
		for _, n := range []int64{c.maxAge, c.sMaxAge, c.minFresh, c.maxStale, c.staleWhileRevalidate, c.staleIfError} {
			if n < -1 || n > maxDeltaSeconds {
				t.Errorf("%q: %d", value, n)
			}
		}
		if c := parseCacheControl(newHeader("Cache-Control", "no-store, "+value)); !c.noStore {
			t.Errorf("%q hides a preceding no-store", value)
		}
		if c := parseCacheControl(newHeader("Cache-Control", value, "Cache-Control", "private")); !c.private {
			t.Errorf("%q hides private in another header", value)
		}
	})
}

// FuzzStoredHead checks that stored headers round-trip and that arbitrary input decodes safely.
func FuzzStoredHead(f *testing.F) {
	f.Add([]byte("OK\r\nA: b\r\nContent-Type: x\r\n"), "X-A", "v")
	f.Add([]byte("\r\n: \r\n:\n"), "Set-Cookie", "")
	f.Fuzz(func(t *testing.T, stored []byte, name, value string) {
		var h request.Header
		decodeHeader(&h, stored)
		for i := range h.Fields {
			// No panic.
			_ = h.Name(&h.Fields[i])
			_ = h.Value(&h.Fields[i])
		}
		if name == "" || bytes.ContainsAny([]byte(name), ": \t\r\n") || bytes.ContainsAny([]byte(value), "\r\n") || value == "" ||
			request.LookupHeaderID([]byte(name)) == request.HeaderContentLength || request.LookupHeaderID([]byte(name)) == request.HeaderTrailer {
			return
		}
		written := encodeHeader(nil, []byte("Fine"), newHeader("Age", "1", name, value))
		if reason := decodeHeader(&h, written); string(reason) != "Fine" || len(h.Fields) != 2 {
			t.Fatalf("%q: reason %q, %d fields", written, reason, len(h.Fields))
		}
		if got, ok := h.Find([]byte(name)); name != "Age" && !request.EqualFold([]byte(name), []byte("age")) && (!ok || string(got) != value) {
			t.Errorf("%q: %q, want %q", name, got, value)
		}
		if again := h.AppendFields(nil); !bytes.Equal(again, written[len("Fine\r\n"):]) {
			t.Errorf("%q was forwarded as %q", written, again)
		}
	})
}

// FuzzContentRange checks that a parsed range lies within the total length.
func FuzzContentRange(f *testing.F) {
	for _, s := range []string{"bytes 0-9/100", "bytes 0-9/*", "bytes */5", "bytes 5-1/9", "bytes 0-99999999999999999999/1"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, v []byte) {
		if span, total := parseContentRange(v); span.Start < 0 || span.End < span.Start || span.End > total {
			t.Errorf("%q: %v of %d", v, span, total)
		}
	})
}
