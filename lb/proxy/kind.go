package proxy

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/fastcgi"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/scgi"
	"github.com/weir-lb/weir/lb/uwsgi"
)

// upstreamKindTraits describes how one kind of upstream differs from the others. Its directives and URL schemes are defined by
// config.UpstreamKind.
type upstreamKindTraits struct {
	// newProtocol returns the request writer and response reader for a location's settings.
	newProtocol func(ps *config.ProxySettings) upstreamProtocol

	hiddenHeaders  request.HeaderSet // response headers that are not forwarded by default
	ignoredHeaders request.HeaderSet // response headers that are never interpreted

	servesOnlyConnectMethod bool // serves CONNECT requests, and no others
	needsRequestBodyLength  bool // a request body of unknown length must be buffered
	forwardsTEHeader        bool // forward the client's "TE: trailers"
	propagatesStreamCancel  bool // a stream that the peer cancels is canceled for the client too
}

var (
	accelHeaders = request.NewHeaderSet(request.HeaderXAccelExpires, request.HeaderXAccelRedirect,
		request.HeaderXAccelLimitRate, request.HeaderXAccelBuffering, request.HeaderXAccelCharset)
	grpcHiddenHeaders = accelHeaders | request.NewHeaderSet(request.HeaderDate, request.HeaderServer)
	httpHiddenHeaders = grpcHiddenHeaders | request.NewHeaderSet(request.HeaderXPad)
	cgiHiddenHeaders  = accelHeaders | request.NewHeaderSet(request.HeaderStatus)
)

// traitsByKind holds the traits of each upstream kind.
var traitsByKind = [config.NumUpstreamKinds]upstreamKindTraits{
	config.KindHTTP: {newProtocol: httpProtocol, hiddenHeaders: httpHiddenHeaders},
	config.KindGRPC: {
		newProtocol: httpProtocol, hiddenHeaders: grpcHiddenHeaders, forwardsTEHeader: true, propagatesStreamCancel: true,
		ignoredHeaders: request.NewHeaderSet(request.HeaderXAccelBuffering), // gRPC responses are never buffered, so X-Accel-Buffering has no effect
	},
	config.KindTunnel: {
		newProtocol:   func(*config.ProxySettings) upstreamProtocol { return &rawTunnelProtocol{} },
		hiddenHeaders: httpHiddenHeaders, servesOnlyConnectMethod: true,
	},
	config.KindFastCGI: {
		newProtocol: func(ps *config.ProxySettings) upstreamProtocol {
			return &fastCGIProtocol{encoder: fastcgi.RequestEncoder{KeepConn: ps.CGI.KeepConn}, CGISettings: ps.CGI}
		},
		hiddenHeaders: cgiHiddenHeaders,
	},
	config.KindUWSGI: {
		newProtocol: func(ps *config.ProxySettings) upstreamProtocol {
			return &uwsgiSCGIProtocol{encoder: uwsgi.Request{Modifier1: byte(ps.CGI.Modifier1), Modifier2: byte(ps.CGI.Modifier2)}}
		},
		hiddenHeaders: accelHeaders, needsRequestBodyLength: true,
	},
	config.KindSCGI: {
		newProtocol:   func(*config.ProxySettings) upstreamProtocol { return &uwsgiSCGIProtocol{encoder: scgi.Request{}} },
		hiddenHeaders: cgiHiddenHeaders, needsRequestBodyLength: true,
	},
}

func httpProtocol(ps *config.ProxySettings) upstreamProtocol {
	if ps.HTTPVersion == config.HTTP20 {
		return http2Protocol{}
	}
	return &http1Protocol{}
}
