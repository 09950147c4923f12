package stream

import (
	"net"

	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/variable"
)

// Site is the compiled stream block of one configuration generation.
type Site struct {
	*site.Generation
	NumVariableSlots int        // number of cached variable values per session
	FirstListenIndex int        // index of Addresses[0] among all listen addresses, http and stream
	Addresses        []*Address // the stream listen addresses, in listen index order
	PrereadVars      PrereadVariables
	AllUpstreams     any // for request.Metadata.Upstreams

	narrow *Site // the same without addresses; see session.narrowConfig
}

// EndCompilation prepares the narrow forms of s and its addresses. Call it once all fields are set.
func (s *Site) EndCompilation() {
	s.narrow = &Site{Generation: s.Core(), NumVariableSlots: s.NumVariableSlots}
	for _, a := range s.Addresses {
		a.narrow = &Address{Name: a.Name, TLS: a.TLS}
	}
}

// FindAddress returns the address that a connection arrived on, or nil if it is not a stream address.
func (s *Site) FindAddress(socket *listen.Socket, local net.Addr) *Address {
	i := s.ListenSpecIndex(socket, local) - s.FirstListenIndex
	if i < 0 || i >= len(s.Addresses) {
		return nil
	}
	return s.Addresses[i]
}

// Address is a listening address with its servers.
type Address struct {
	Name              []byte
	TLS               bool
	ProxyProtocol     bool
	OwnListener       *connpool.OwnListener
	DefaultServer     *Server
	Hosts             *route.HostTable[*Server]
	RecordClientHello bool // keep the TLS ClientHello's data, because the configuration's variables use it

	narrow *Address // the same without servers
}

// Server is one compiled server block.
type Server struct {
	site.Server // holds no locations, since a stream server has none

	// The steps that checkAccess runs for a new session: realip, set, limit_conn and allow/deny. Each is nil if not
	// configured.
	RealIP    *access.RealIP
	Script    *route.Script
	ConnLimit *limit.ConnLimiter
	Access    request.Handler

	ReturnText       *variable.Template // the return directive, or nil
	PassListenerAddr *variable.Template // the pass directive, or nil

	ProxyPassValue *variable.Template // the proxy_pass directive, or nil

	// ResolveTarget returns a session's upstream. A nonzero status ends the session; the reason has been logged.
	ResolveTarget       func(r *request.Request) (target *connpool.UpstreamTarget, status int)
	MayNeedDNSLookup    bool                   // ResolveTarget may need a DNS lookup
	Dialer              *connpool.DialSettings // upstream connection settings
	UploadDownloadRates [2]*variable.Template  // proxy_upload_rate and proxy_download_rate, in bytes per second

	MQTTClientID, MQTTUsername, MQTTPassword *variable.Template // from mqtt_set_connect; nil keeps the client's value

}
