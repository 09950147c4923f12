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
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Client sends probes like proxied requests, with the location's connection settings and protocol.
type Client interface {
	// RoundTrip sends a probe, stores the response header in r and appends the response body to body.
	RoundTrip(ctx context.Context, at *connect.Target, peer *upstream.Peer, r *request.Request, body []byte) ([]byte, error)
}

// HTTPProber sends a check's request and matches the response. All endpoints of the check share it. It implements
// Prober.
type HTTPProber struct {
	Client  Client
	Slots   int // number of variable cache slots that Matcher needs
	Matcher Matcher
}

// Matcher decides whether a response is healthy. It must be safe for concurrent use.
type Matcher interface {
	// WantsBody reports whether Match needs the response body.
	WantsBody() bool
	// Match examines a response: r.Upstream, r.Trailers, the status in r.Attempts and the start of the body. It returns
	// ReasonNone for a healthy one.
	Match(r *request.Request, body []byte) (reason Reason, detail string)
}

// probeState is the pooled memory of one probe.
type probeState struct {
	r    request.Request
	conn client.Info
	body []byte
}

var probeStatePool = sync.Pool{New: func() any { return new(probeState) }}

// Probe implements Prober.
func (q *HTTPProber) Probe(ctx context.Context, p *Endpoint) Result {
	x := probeStatePool.Get().(*probeState)
	defer x.free()
	x.r.Reset(&x.conn, q.Slots)
	x.r.Start = time.Now()
	var err error
	if x.body, err = q.Client.RoundTrip(ctx, &p.target, p.peer, &x.r, x.body); err != nil {
		return Result{Reason: reasonOf(err), Detail: detailOf(err)}
	}
	a := &x.r.Attempts[0]
	a.Response, a.Length = time.Since(x.r.Start), int64(len(x.body))
	reason, detail := q.Matcher.Match(&x.r, x.body)
	return Result{Reason: reason, Detail: detail}
}

// free returns x to the pool.
func (x *probeState) free() {
	x.body = x.body[:0]
	x.r.Reset(&x.conn, 0)
	if cap(x.body) > 64<<10 {
		x.body = nil
	}
	probeStatePool.Put(x)
}

// reasonOf classifies a probe error.
func reasonOf(err error) Reason {
	var protoErr *request.Error
	if f, ok := errors.AsType[*http2.Failure](err); ok {
		return reasonOfHTTP2Failure(f)
	}
	if _, ok := errors.AsType[*connect.HandshakeError](err); ok {
		return ReasonTLS
	}
	switch {
	case errors.Is(err, wire.ErrTimeout):
		return ReasonTimeout
	case errors.As(err, &protoErr):
		return ReasonMalformed
	case errors.Is(err, syscall.ECONNREFUSED):
		return ReasonRefused
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return ReasonClosed
	}
	return ReasonUnreachable
}

func reasonOfHTTP2Failure(f *http2.Failure) Reason {
	if f.Malformed {
		return ReasonMalformed
	}
	return ReasonClosed
}

// detailOf returns the error text to log in addition to the reason.
func detailOf(err error) string {
	var sysErr syscall.Errno
	var callErr errno.Error
	switch {
	case errors.Is(err, wire.ErrTimeout), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return ""
	case errors.As(err, &callErr):
		return err.Error()
	case errors.As(err, &sysErr):
		return errno.Text(sysErr)
	}
	return err.Error()
}
