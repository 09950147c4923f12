//go:build !race

package http2

import (
	"testing"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// A request whose headers are in both HPACK tables does not allocate.
func TestClientAllocations(t *testing.T) {
	f := newFakeServer(t, "")
	head := []byte("GET /path HTTP/1.1\r\nHost: h\r\nUser-Agent: a\r\nX-Forwarded-For: 10.0.0.1\r\n\r\n")
	status := f.frame("headers 1 :status=200")
	body := f.frame("data 1 end hello")
	limits := &ClientLimits{}
	var h request.Header
	buf := make([]byte, 0, 4096)
	exchange := func() {
		if !f.c.ReserveStream(wire.Now(), limits) {
			t.Fatal("ReserveStream failed")
		}
		s, _, err := f.c.Open(&ClientRequest{Header: head, BodyComplete: true})
		if err != nil {
			t.Fatal(err)
		}
		for _, frame := range [][]byte{status, body} {
			frame[5] = byte(s.id >> 24)
			frame[6] = byte(s.id >> 16)
			frame[7] = byte(s.id >> 8)
			frame[8] = byte(s.id)
			if err := f.c.Receive(frame); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Wait(); err != nil {
			t.Fatal(err)
		}
		if status, err := s.ResponseHeader(&h, buf); status != 200 || err != nil {
			t.Fatal(status, err)
		}
		if p, done, err := s.Next(); string(p) != "hello" || !done || err != nil {
			t.Fatalf("%q %v %v", p, done, err)
		}
		s.Close()
		f.m.out.Reset()
	}
	for range 10 {
		exchange()
	}
	if n := testing.AllocsPerRun(200, exchange); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
