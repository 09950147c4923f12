//go:build !race

package http2

import (
	"testing"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// noAllocHandler is a Handler and ServerTransport that does not allocate.
type noAllocHandler struct {
	s      *ServerStream
	header multiplex.ResponseHeaderOptions
	body   []byte
	done   chan struct{}
	bytes  int
	waits  wire.WaitMeter
}

func (h *noAllocHandler) NewStream() *ServerStream {
	h.s.Request.Reset(h.s.Request.Conn, 0)
	return h.s
}

func (h *noAllocHandler) Serve(s *ServerStream) {
	s.Request.Response.Status = 200
	s.Request.Response.Length = int64(len(Preface))
	if s.WriteHeader(&h.header) == nil {
		_ = s.Write(h.body, true)
	}
}

func (h *noAllocHandler) Release(*ServerStream)                    { h.done <- struct{}{} }
func (h *noAllocHandler) OnStreamError(string)                     {}
func (h *noAllocHandler) LimitsFor(string) *multiplex.HeaderLimits { return nil }
func (h *noAllocHandler) SetActive(bool)                           {}
func (h *noAllocHandler) Wake()                                    {}

func (h *noAllocHandler) TryWrite(p []byte) (int, error) {
	h.bytes += len(p)
	return len(p), nil
}

func (h *noAllocHandler) WaitMeter() *wire.WaitMeter { return &h.waits }
func (h *noAllocHandler) Pending() bool              { return false }
func (h *noAllocHandler) Write([]byte) error         { return nil }

// newRequester returns a function that makes one request and waits for the response. The request's headers are already
// in the HPACK tables.
func newRequester(t testing.TB) (doRequest func()) {
	h := &noAllocHandler{s: &ServerStream{Stream: multiplex.Stream{Request: &request.Request{}}}, done: make(chan struct{}, 1), body: []byte(Preface)}
	h.header = multiplex.ResponseHeaderOptions{Server: []byte("weir"), Date: []byte("Thu, 24 Dec 2026 17:00:00 GMT")}
	h.s.Request.Reset(&client.ConnInfo{}, 0)
	workers := &multiplex.WorkerPool{}
	t.Cleanup(workers.Close)
	c := NewServerConn(h, h, workers, testLimits(), 1)
	if err := c.Receive([]byte(Preface + string(AppendSettings(nil)))); err != nil {
		t.Fatal(err)
	}
	var e Encoder
	id := uint32(1)
	wire := make([]byte, 0, 512)
	doRequest = func() {
		wire = AppendFrameHeader(wire[:0], FrameHeader{Length: 4, Type: FrameWindowUpdate})
		wire = append(wire, 0, 0, 0, byte(len(Preface))) // the length of a response
		at := len(wire)
		wire = e.Begin(AppendFrameHeader(wire, FrameHeader{}))
		for _, i := range []uint64{staticMethodGet, staticSchemeHTTPS, staticPathRoot} {
			wire = e.AppendIndexed(wire, i)
		}
		wire = e.Append(wire, []byte(":authority"), []byte("site.example"))
		wire = e.Append(wire, []byte("user-agent"), []byte("a client of some kind"))
		AppendFrameHeader(wire[:at], FrameHeader{
			Length: len(wire) - at - FrameHeaderSize,
			Type:   FrameHeaders,
			Flags:  FlagEndHeaders | FlagEndStream,
			Stream: id,
		})
		id += 2
		if err := c.Receive(wire); err != nil {
			t.Fatal(err)
		}
		<-h.done
	}
	for range 10 {
		doRequest()
	}
	if h.bytes == 0 {
		t.Error("nothing was sent")
	}
	return doRequest
}

// A request whose headers are in the HPACK tables does not allocate, from its first frame to the end of the response.
func TestServerAllocatesNothing(t *testing.T) {
	if n := testing.AllocsPerRun(1000, newRequester(t)); n >= 1 {
		t.Errorf("%v allocations for a request", n)
	}
}

func BenchmarkRequest(b *testing.B) {
	for doRequest := newRequester(b); b.Loop(); {
		doRequest()
	}
}
