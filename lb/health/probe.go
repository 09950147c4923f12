package health

import (
	"context"
	"errors"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// ProbeClient sends probes like proxied requests, with the location's connection settings and protocol.
type ProbeClient interface {
	// RoundTrip sends a probe, stores the response header in r and appends the response body to body.
	RoundTrip(ctx context.Context, at *connpool.UpstreamTarget, peer *upstream.Peer, r *request.Request, body []byte) ([]byte, error)
}

// HTTPProber sends a check's request and matches the response. All endpoints of the check share it. It implements
// Prober.
type HTTPProber struct {
	Client           ProbeClient
	NumVariableSlots int // number of variable cache slots that Matcher needs
	Matcher          ResponseMatcher
	DrainMatcher     ResponseMatcher // takes precedence over Matcher; may be nil
}

// ResponseMatcher decides whether a response is healthy. It must be safe for concurrent use.
type ResponseMatcher interface {
	// WantsBody reports whether Match needs the response body.
	WantsBody() bool
	// Match examines a response: r.Upstream, r.Trailers, the status in r.Attempts and the start of the body. It returns
	// ReasonNone for a healthy one.
	Match(r *request.Request, body []byte) (reason FailureReason, detail string)
}

// probeBuffers is the pooled memory of one probe.
type probeBuffers struct {
	r    request.Request
	conn client.ConnInfo
	body []byte
}

var probeBuffersPool = sync.Pool{New: func() any { return new(probeBuffers) }}

// Probe implements Prober.
func (q *HTTPProber) Probe(ctx context.Context, p *ProbeEndpoint) ProbeResult {
	x := probeBuffersPool.Get().(*probeBuffers)
	defer x.free()
	x.r.Reset(&x.conn, q.NumVariableSlots)
	x.r.Start = time.Now()
	var err error
	x.body, err = q.Client.RoundTrip(ctx, &p.target, p.peer, &x.r, x.body)
	if err != nil {
		return ProbeResult{Reason: failureReasonOf(err), Detail: failureDetailOf(err)}
	}
	a := &x.r.Attempts[0]
	a.ResponseTime = time.Since(x.r.Start)
	a.BodyBytesReceived = int64(len(x.body))
	if q.DrainMatcher != nil {
		if mismatch, _ := q.DrainMatcher.Match(&x.r, x.body); mismatch == ReasonNone {
			return ProbeResult{Drains: true}
		}
	}
	reason, detail := q.Matcher.Match(&x.r, x.body)
	return ProbeResult{Reason: reason, Detail: detail}
}

func (x *probeBuffers) free() {
	x.body = x.body[:0]
	x.r.Reset(&x.conn, 0)
	if cap(x.body) > 64<<10 {
		x.body = nil
	}
	probeBuffersPool.Put(x)
}

func failureReasonOf(err error) FailureReason {
	h2, isHTTP2 := errors.AsType[*http2.StreamFailure](err)
	switch {
	case isHTTP2 && h2.Malformed:
		return ReasonMalformed
	case isHTTP2:
		return ReasonConnClosed
	case errors.As(err, new(*connpool.HandshakeError)):
		return ReasonTLS
	case errors.Is(err, wire.ErrTimeout):
		return ReasonTimeout
	case errors.As(err, new(*request.Error)):
		return ReasonMalformed
	case errors.Is(err, syscall.ECONNREFUSED):
		return ReasonRefused
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return ReasonConnClosed
	}
	return ReasonUnreachable
}

// failureDetailOf returns the error text to log in addition to the reason.
func failureDetailOf(err error) string {
	var sysErr syscall.Errno
	switch {
	case errors.Is(err, wire.ErrTimeout), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return ""
	case !errors.As(err, new(errno.Error)) && errors.As(err, &sysErr): // format a bare syscall.Errno as nginx does; an errno.Error is formatted already
		return errno.Text(sysErr)
	}
	return err.Error()
}
