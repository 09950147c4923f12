package proxy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Probe is a health check request. It is sent with the same headers and connection settings as the location's proxied
// requests.
type Probe struct {
	// Header is the request line and headers in HTTP/1 format.
	Header []byte

	fetcher Fetcher // the location's, without client-related settings
	profile *connect.Profile
	o       ProbeOptions
}

// ProbeOptions describes a health check request.
type ProbeOptions struct {
	Request   *request.Request // a synthetic client request for the location; must have a Host
	Headers   [][2]string      // added unless the location sets the same header
	Body      []byte           // request body
	ReadBody  bool             // the check needs the response body
	KeepAlive bool             // reuse the connection for the next probe
}

// maxProbeBody limits how much of a probe's response body is read.
const maxProbeBody = 256 << 10

// Probe builds a health check request. Headers are evaluated from the variables of o.Request and omitted if empty, as
// client-related ones are; Host is always sent. It fails if a certificate named by variables cannot be loaded.
func (h *Fetcher) Probe(o ProbeOptions) (*Probe, error) {
	x := &fetch{h: h, r: o.Request}
	if status := x.findTarget(); status != 0 {
		return nil, fmt.Errorf("no certificate for health checks of upstream %q", h.target.Name)
	}
	header := append([]byte(nil), o.Request.Header.Bytes(o.Request.Method)...)
	header = append(append(append(header, ' '), o.Request.URI()...), h.versionLine...)
	header = x.appendSetHeaders(header, o.Request.Host)
	for _, f := range o.Headers {
		if !slices.ContainsFunc(h.setHeaders, func(s setHeader) bool { return ascii.EqualFold(s.name, f[0]) }) {
			header = append(header, f[0]+": "+f[1]+"\r\n"...)
		}
	}
	p := &Probe{Header: append(header, "\r\n"...), fetcher: *h, profile: x.profile, o: o}
	p.fetcher.Method, p.fetcher.IgnoreClientAbort, p.fetcher.earlyHints, p.fetcher.isHTTP10 = nil, false, nil, false
	return p, nil
}

// Key identifies the probe's protocol and connection settings. It excludes the header, which may depend on variables.
func (p *Probe) Key() string {
	h := &p.fetcher
	return fmt.Sprintf("%T %q %v %v %v %+v", h.proto, p.profile.Key, h.ConnectTimeout, h.SendTimeout, h.ReadTimeout, h.limits)
}

// RoundTrip sends the probe to a peer, stores the response header in r and appends the response body to body. The whole
// response must arrive within one read timeout.
func (p *Probe) RoundTrip(ctx context.Context, at *connect.Target, peer *upstream.Peer, r *request.Request, body []byte) ([]byte, error) {
	x := fetchPool.Get().(*fetch)
	defer x.free()
	x.h, x.r, x.proto, x.profile, x.prebuiltHeader = &p.fetcher, r, p.fetcher.proto, p.profile, p.Header
	x.Target, x.queued, x.priorAttempts = at, -1, 0
	x.body = overrideBody(r, p.o.Body)
	r.MethodID, r.Out = p.o.Request.MethodID, &probeClient{ctx: ctx}
	x.Begin(connect.Limits{}, r)
	x.AttemptStart = x.Now
	f := x.attempt(peer)
	if x.line.Status == 101 { // no upgrade was requested, so treat it like any other status
		return body, nil
	}
	if f != nil {
		return body, f.cause
	}
	if !p.o.ReadBody && !p.o.KeepAlive {
		return body, nil
	}
	return x.readProbeBody(body)
}

// readProbeBody reads the response body and, if it is complete, releases the connection for reuse.
func (x *fetch) readProbeBody(body []byte) ([]byte, error) {
	for {
		chunk, err := x.proto.nextChunk(x)
		if framingErr, ok := errors.AsType[*framingError](err); ok {
			return body, &request.Error{Source: request.Upstream, Reason: framingErr.Error()}
		}
		if err != nil {
			return body, err
		}
		body = append(body, chunk[:min(len(chunk), maxProbeBody-len(body))]...)
		switch {
		case x.proto.done(x):
			x.Now = wire.Now()
			x.releaseConn()
			return body, nil
		case len(body) == maxProbeBody:
			return body, nil
		case len(chunk) == 0:
			if err := x.proto.fill(x); err != nil {
				return body, err
			}
		}
	}
}

// probeClient stands in for the client of a health check. It disconnects when its context is done.
type probeClient struct {
	request.ResponseWriter // nothing is ever sent to it
	ctx                    context.Context
	stop                   func() bool
	gone                   chan struct{}
}

// Watch implements request.ResponseWriter.
func (p *probeClient) Watch(gone func()) {
	done := make(chan struct{})
	p.gone = done
	p.stop = context.AfterFunc(p.ctx, func() { gone(); close(done) })
}

// Unwatch implements request.ResponseWriter.
func (p *probeClient) Unwatch() {
	if !p.stop() {
		<-p.gone
	}
}
