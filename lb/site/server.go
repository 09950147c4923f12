package site

import (
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/tlsconfig"
)

// Server is one compiled virtual server.
type Server struct {
	Conf             *config.Server
	Name             []byte
	HTTP1Limits      http1.Limits
	DefaultLocation  *Location // settings that apply if no location matches
	Script           *route.Script
	Locations        *route.LocationTable[*Location]
	Upstreams        any               // for request.Metadata.Upstreams; nil unless a location has a proxy_pass with variables
	TLS              *tlsconfig.Server // nil if the server has no ssl listen address
	TLSWithHTTP2     *tlsconfig.Server // like TLS, but offers HTTP/2 through ALPN
	HTTP2Limits      http2.Limits
	HTTP2ReadBuffers *sync.Pool

	StatusZone *statuszone.Zone // status zone, or nil

	DynamicCertificates *DynamicCertificates // nil unless the certificate file names contain variables

	narrow atomic.Pointer[Server] // see Narrow; nil until first used
}

// VerifiesClients reports whether the server requests client certificates (mTLS).
func (s *Server) VerifiesClients() bool { return s.Conf.TLS.VerifyClient != config.VerifyClientOff }
