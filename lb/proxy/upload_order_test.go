package proxy

import (
	"errors"
	"testing"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// badBody is a malformed client body.
type badBody struct{}

func (badBody) Next() ([]byte, error) {
	return nil, &request.Error{Status: 400, Reason: "client sent an invalid body"}
}
func (badBody) ReadIfComplete() ([]byte, bool) { return nil, false }
func (badBody) Cancel()                        {}

// closingPeer closes its side as soon as the body is truncated.
type closingPeer struct {
	bodyWriter
	x           *fetch
	seen        *failure
	interrupted bool // while the upload was still running
}

func (p *closingPeer) truncate()  { p.seen = p.x.waitFailure(errors.New("the peer ended its side")) }
func (p *closingPeer) Interrupt() { p.interrupted = p.x.body.upload.isRunning() }

// A malformed body is a client error however quickly the peer closes, and the peer's connection is not touched after
// the upload ends.
func TestBadBodyIsClientError(t *testing.T) {
	t.Parallel()
	r := &request.Request{}
	r.Body.Source, r.Body.Framing = badBody{}, request.FramingChunked
	x := &fetch{r: r, proto: http2Protocol{}, body: requestBody{r: r, length: -1}}
	p := &closingPeer{x: x}
	x.body.startUpload(p, 0)
	if f := x.waitFailure(wire.ErrInterrupted); !f.byClient || f.status != 400 {
		t.Errorf("the wait ended with %+v", f)
	}
	<-x.body.upload.done
	if p.seen == nil || !p.seen.byClient || p.seen.status != 400 {
		t.Errorf("the peer's end was taken for %+v", p.seen)
	}
	if !p.interrupted {
		t.Error("the interrupt came behind the upload's end")
	}
}
