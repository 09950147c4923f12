package proxy

import (
	"bytes"
	"testing"

	"github.com/weir-lb/weir/lb/request"
)

// stalledStream is an HTTP/2 client stream with a closed window, which buffers what it is offered.
type stalledStream struct {
	request.ResponseWriter
	offered, written int
}

func (c *stalledStream) TryWrite(p []byte) (behind bool, err error) {
	c.offered += len(p)
	return true, nil
}
func (c *stalledStream) Write(p []byte) error { c.written += len(p); return nil }
func (c *stalledStream) Flush() error         { return nil }

// unfinishedBody is a response body with more data to come.
type unfinishedBody struct{ request.ResponseBody }

func (unfinishedBody) Remaining() int64 { return 1 }

// A stream whose client does not read buffers only one frame; the spool takes the rest.
func TestStalledStreamBuffersOneFrame(t *testing.T) {
	t.Parallel()
	out := &stalledStream{}
	h := &Handler{}
	h.maxBufferBytes = 1 << 20
	r := &request.Request{}
	r.Version = request.HTTP20
	r.Out = out
	d := responseDelivery{h: h, r: r, body: unfinishedBody{}}
	const size = 128 << 10
	if err := d.forward(request.Chunk{Bytes: bytes.Repeat([]byte("x"), size)}); err != nil {
		t.Fatal(err)
	}
	if d.spool == nil {
		t.Fatalf("the stream was offered %d bytes", out.offered)
	}
	if err := d.closeSpool(false); err != nil || out.offered != http2ForwardChunkSize || out.written != size-http2ForwardChunkSize {
		t.Errorf("%v; offered %d bytes, written %d", err, out.offered, out.written)
	}
}
