package stream

import (
	"net"

	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// Site is the compiled stream block of one generation.
type Site struct {
	*site.Generation
	Slots     int        // number of memo slots per session
	FirstSpec int        // index of Addresses[0] among all listen specs
	Addresses []*Address // in spec order
	Preread   Preread
}

// Find returns the address that a connection arrived on, or nil if it is not a stream address.
func (s *Site) Find(socket *listen.Socket, local net.Addr) *Address {
	i := s.SpecIndex(socket, local) - s.FirstSpec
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
	Default           *Server
	Hosts             *route.Hosts[*Server]
	RecordClientHello bool // variables need data from the ParseClientHello
}

// Server is one compiled server block.
type Server struct {
	site.Server // without locations

	// The steps of admit; each is nil if not configured.
	RealIP *access.RealIP
	Script *route.Script
	Limit  *limit.Connections
	Access request.Handler

	Return *variable.Template // the return directive, or nil
	Pass   *variable.Template // the pass directive, or nil

	Destination *variable.Template // the proxy_pass directive, or nil

	// ResolveTarget returns a session's upstream. A nonzero status ends the session; the reason has been logged.
	ResolveTarget func(r *request.Request) (target *connect.Target, status int)
	MayBlock      bool                  // ResolveTarget may need a DNS lookup
	Dialer        *connect.Settings     // upstream connection settings
	Rates         [2]*variable.Template // upload and download rate, in bytes per second

	ClientID, Username, Password *variable.Template // from mqtt_set_connect; nil keeps the client's value

	firstSender wire.FirstSender
}
