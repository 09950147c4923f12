package http2

import (
	"bytes"
	"testing"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// FuzzClient feeds arbitrary bytes, in two chunks, to a client with open streams. It must not crash or buffer more than
// its windows allow, and its output must be valid in HTTP/1.
func FuzzClient(f *testing.F) {
	peer := newFakeServer(&testing.T{}, "-")
	for _, frames := range [][]string{
		{"settings", "headers 1 :status=200 a=b", "data 1 abc", "data 3 end x", "headers 1 end x=y"},
		{"settings window=5 streams=1 frame=20000", "part 3 end :status=204", "continuation 3 a=b", "window 0 5", "window 1 6"},
		{"settings", "headers 1 :status=103 link=a", "rst 1 CANCEL", "goaway 1 NO_ERROR", "ping"},
		{"settings", "push 1", "headers 2 :status=200"},
	} {
		var wire []byte
		for _, text := range frames {
			wire = append(wire, peer.frame(text)...)
		}
		f.Add(wire, 20)
	}
	// A response whose trailers are two fields of cache-control.
	f.Add([]byte("\x00\x00\x00\x040\x00\x00\x00\x00\x00\x00\x06\x01\x04\x00\x00\x00\x01\x88@\x010\x010\x00\x00\x03\x000\x00\x00\x00\x01000"+
		"\x00\x00\x01\x000\x00\x00\x00\x030\x00\x00\x05\x01\x05\x00\x00\x00\x01X\x00X\x010"), 0)
	f.Fuzz(func(t *testing.T, in []byte, cut int) {
		m := newMemTransport()
		c := NewClient(m, nil)
		var streams []*ClientStream
		for range 3 {
			if !c.ReserveStream(wire.Now(), &ClientLimits{}) {
				t.Fatal("ReserveStream failed")
			}
			s, _, err := c.Open(&ClientRequest{Header: []byte("GET / HTTP/1.1\r\nHost: h\r\n\r\n"), Body: []byte("body")})
			if err != nil {
				t.Fatal(err)
			}
			streams = append(streams, s)
		}
		cut = max(0, min(cut, len(in)))
		err := c.Receive(in[:cut])
		if err == nil {
			err = c.Receive(in[cut:])
		}
		if err != nil {
			c.CloseWithError(err)
		}
		for _, s := range streams {
			drain(t, s)
			s.Close()
		}
		if since, ok := c.IdleSince(); !ok || since == 0 {
			t.Error("not idle after the last exchange")
		}
	})
}

// drain consumes everything that a stream has received.
func drain(t *testing.T, s *ClientStream) {
	var h request.Header
	for {
		status, err := s.ResponseHeader(&h, nil)
		if err != nil || status == 0 {
			return
		}
		checkHeader(t, &h)
		if status >= 200 {
			break
		}
	}
	total := 0
	for {
		p, done, err := s.Next()
		total += len(p)
		if length := s.ContentLength(); length >= 0 && int64(total) > length && !s.noResponseBody {
			t.Errorf("%d bytes of %d", total, length)
		}
		if done {
			var trailers request.Header
			s.Trailers(&trailers, nil)
			checkHeader(t, &trailers)
		}
		if done || err != nil || len(p) == 0 {
			return
		}
	}
}

func checkHeader(t *testing.T, h *request.Header) {
	kept := 0 // fields that are not allowed in trailers are not forwarded
	for i := range h.Fields {
		f := &h.Fields[i]
		if !h.IsForwardingSkipped(f) {
			kept++
		}
		if len(h.Name(f)) == 0 || bytes.ContainsAny(h.Name(f), " :\r\n\x00") || bytes.ContainsAny(h.Value(f), "\r\n\x00") {
			t.Errorf("field %q: %q", h.Name(f), h.Value(f))
		}
	}
	if lines := bytes.Count(h.AppendFields(nil), []byte("\r\n")); lines != kept {
		t.Errorf("%d lines of %d fields: %q", lines, kept, h.Buf)
	}
}
