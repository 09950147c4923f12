package proxy

import (
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/cgi"
	"github.com/weir-lb/weir/lb/request"
)

// uwsgiSCGIProtocol implements upstreamProtocol for uwsgi and SCGI. Their bodies have no framing and a connection
// carries one request, so apart from the headers they work like HTTP/1.0.
type uwsgiSCGIProtocol struct {
	http1Protocol
	encoder cgiParamEncoder
}

func (p *uwsgiSCGIProtocol) writeHeader(x *upstreamFetch, _ int) *attemptFailure {
	return x.writeParams(p.encoder)
}

func (*uwsgiSCGIProtocol) readHeader(x *upstreamFetch) *attemptFailure {
	return x.parseHeader(cgi.ParseResponseOrHTTP)
}

func (*uwsgiSCGIProtocol) initFraming(x *upstreamFetch) *attemptFailure {
	x.connReusable = false
	if x.statusLine.Status == 101 {
		if !x.r.Header.Has(request.HeaderUpgrade) {
			return unrequestedUpgradeFailure()
		}
		return nil
	}
	framing, f := x.initCGIResponse()
	x.bodyDecoder.Reset(framing, x.r.Response.Length, &x.r.UpstreamTrailers, &x.fetcher.responseHeaderLimits)
	return f
}

func (p *uwsgiSCGIProtocol) nextChunk(x *upstreamFetch) ([]byte, error) {
	if x.bodyDecoder.Done() && len(x.conn.Buffered()) > 0 && !x.r.Response.NoBody {
		x.warnBodyExceedsLength()
	}
	return p.http1Protocol.nextChunk(x)
}

// initCGIResponse sets the length of a FastCGI, uwsgi or SCGI response and returns its framing.
func (x *upstreamFetch) initCGIResponse() (request.Framing, *attemptFailure) {
	r := x.r
	status := x.statusLine.Status
	framing, length, err := cgi.ResponseFraming(r.MethodID, status, &r.UpstreamHeader)
	if err != nil {
		return framing, x.invalidResponse(err)
	}
	if i := r.UpstreamHeader.Index(request.HeaderContentType); i >= 0 { // PHP writes "Content-type"; like nginx, change that to "Content-Type"
		copy(r.UpstreamHeader.Name(&r.UpstreamHeader.Fields[i]), "Content-Type")
	}
	r.Response.Length = length
	r.Response.NoBody = r.MethodID == request.MethodHead || status == 204 || status == 304
	return framing, nil
}

func (x *upstreamFetch) warnBodyExceedsLength() {
	x.logUpstream(errorlog.Warn, `upstream sent more data than specified in "Content-Length" header`)
}

// logUpstream logs an upstream problem that does not fail the current attempt.
func (x *upstreamFetch) logUpstream(level errorlog.Level, message string) {
	x.SetLogContext()
	phase := phaseReadingHeader // x.errorLogPhase is not used, because it may still say that the request body is being sent
	if x.hasResponse {
		phase = phaseReadingBody
	}
	x.r.LogError(level, message+" "+phase)
}
