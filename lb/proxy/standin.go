package proxy

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/cgi"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/dryrun"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
)

// attemptDryRun is Attempt for a request that must not reach its peer. In a test, a stand-in responds. That is never retried, because
// all stand-ins respond alike, and never counts against the peer, so that tests are independent.
func (x *upstreamFetch) attemptDryRun(peer *upstream.Peer) (upstream.AttemptOutcome, connpool.RetryDecision) {
	x.explainCGIScriptParams()
	if test := x.r.Explanation.Test; test != nil {
		x.proto = &standInProtocol{test: test}
		x.lastFailure = x.attempt(peer)
		if x.lastFailure == nil {
			return upstream.AttemptOutcome{}, connpool.Succeeded
		}
		x.r.LogError(errorlog.Error, x.lastFailure.message)
	}
	return upstream.AttemptOutcome{Now: x.Now, Kind: outcome.Abandoned, HeaderTime: -1}, connpool.GiveUp
}

// standInProtocol implements upstreamProtocol without a connection: it records one request, and responds as the test says.
type standInProtocol struct {
	test     *dryrun.Exchange
	received dryrun.BackendRequest
	reply    dryrun.Reply // its body is what remains to be read
}

func (p *standInProtocol) writeHeader(x *upstreamFetch, hops int) *attemptFailure {
	if x.fetcher.upstreamKind.IsCGI() {
		recorder := paramRecorder{&p.received}
		if x.fetcher.upstreamKind == config.KindSCGI { // its encoder adds this parameter
			recorder.AppendParam(nil, []byte("CONTENT_LENGTH"), strconv.AppendInt(nil, x.body.length, 10))
		}
		return x.writeParams(recorder)
	}
	x.requestBuf = x.requestBuf[:0]
	if f := x.fetcher.proto.writeHeader(x, hops); f != nil || p.test.Request.RouteOnly {
		return f
	}
	var line string
	line, p.received.Header = dryrun.SplitHeader(x.requestBuf)
	line = line[:max(strings.LastIndexByte(line, ' '), 0)]
	p.received.Method, p.received.URI, _ = strings.Cut(line, " ")
	return nil
}

func (p *standInProtocol) acquire(x *upstreamFetch, peer *upstream.Peer, _ bool) *attemptFailure {
	p.received.Upstream = cmp.Or(string(x.r.ProxyHost), x.Target.Name)
	if peer.Addr.Path != "" && (x.Target.Name == "" || x.Target.HostFromVariables) {
		p.received.Upstream = peer.AddrText
	}
	p.received.Addresses = []string{addressWithPort(p.received.Upstream, peer)} // lb.Sandbox replaces it for an upstream block
	return nil
}

// addressWithPort adds the peer's port to an address that has none.
func addressWithPort(address string, peer *upstream.Peer) string {
	if _, _, err := net.SplitHostPort(address); err == nil || peer.Addr.Path != "" {
		return address
	}
	_, port, _ := net.SplitHostPort(peer.AddrText)
	return address + ":" + port
}

// send records the request. Only the first backend gets the test's reply, so that one for an error page or X-Accel-Redirect does
// not repeat it.
func (p *standInProtocol) send(x *upstreamFetch) *attemptFailure {
	p.received.Body = string(x.body.inMemory())
	result := &p.test.Result
	switch {
	case x.r.Parent != nil:
		result.Subrequest = cmp.Or(result.Subrequest, &p.received)
		p.reply = p.test.Request.SubrequestReply
	case result.Backend == nil:
		result.Backend = &p.received
		p.reply = p.test.Request.Reply
	}
	p.reply.Status = cmp.Or(p.reply.Status, http.StatusOK)
	x.r.Explainf("backend: a stand-in gets %s %s and replies with %d", p.received.Method, p.received.URI, p.reply.Status)
	return nil
}

func (p *standInProtocol) readHeader(x *upstreamFetch) *attemptFailure {
	header := fmt.Appendf(nil, "HTTP/1.1 %d %s\r\n", p.reply.Status, http1.StatusText(p.reply.Status))
	for _, line := range p.reply.Header {
		header = append(append(header, line...), "\r\n"...)
	}
	header = append(header, "\r\n"...)
	if _, err := http1.ParseResponse(&x.r.UpstreamHeader, &x.statusLine, header, &x.fetcher.responseHeaderLimits); err != nil {
		return x.invalidResponse(err)
	}
	x.r.UpstreamHeader.Buf = x.r.Arena().Copy(header)
	return nil
}

func (p *standInProtocol) initFraming(x *upstreamFetch) *attemptFailure {
	status := p.reply.Status
	x.r.Response.Length = int64(len(p.reply.Body))
	x.r.Response.NoBody = x.r.MethodID == request.MethodHead || status == http.StatusNoContent || status == http.StatusNotModified
	switch {
	case status != http.StatusSwitchingProtocols:
		return nil
	case x.fetcher.upstreamKind.IsCGI() && x.r.Header.Has(request.HeaderUpgrade):
		return nil
	}
	return x.checkUpgrade()
}

func (p *standInProtocol) nextChunk(*upstreamFetch) ([]byte, error) {
	chunk := []byte(p.reply.Body)
	p.reply.Body = ""
	return chunk, nil
}

func (p *standInProtocol) responseComplete(*upstreamFetch) bool    { return p.reply.Body == "" }
func (p *standInProtocol) bodyBytesRemaining(*upstreamFetch) int64 { return int64(len(p.reply.Body)) }
func (*standInProtocol) fillReadBuffer(*upstreamFetch) error       { return nil }
func (*standInProtocol) release(*upstreamFetch, bool)              {}

// paramRecorder is a cgiParamEncoder that records the parameters, and the request that an application would derive from them.
type paramRecorder struct{ *dryrun.BackendRequest }

func (paramRecorder) Begin(buf []byte, _ int64) []byte { return buf[:0] }
func (paramRecorder) End(buf []byte) ([]byte, error)   { return buf, nil }

func (r paramRecorder) AppendParam(buf, name, value []byte) []byte {
	param := dryrun.Field{Name: string(name), Value: string(value)}
	r.Params = append(r.Params, param)
	switch header, isHeader := cgi.HeaderName(param.Name); {
	case isHeader:
		r.Header = append(r.Header, dryrun.Field{Name: header, Value: param.Value})
	case param.Name == "REQUEST_METHOD":
		r.Method = param.Value
	case param.Name == "REQUEST_URI":
		r.URI = param.Value
	}
	return buf
}
