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

// Site is what one generation has for sessions.
type Site struct {
	*site.Generation
	Slots     int        // memos of a session
	First     int        // the place of the first of Addresses among all that are listened on
	Addresses []*Address // in the order of those places
	Preread   Preread
}

// Find returns the address that a connection reached; nil where it is none for sessions.
func (s *Site) Find(socket *listen.Socket, local net.Addr) *Address {
	i := s.Spec(socket, local) - s.First
	if i < 0 || i >= len(s.Addresses) {
		return nil
	}
	return s.Addresses[i]
}

// Address is a listening address with its servers.
type Address struct {
	Name          []byte
	TLS           bool
	ProxyProtocol bool
	Default       *Server
	Hosts         *route.Hosts[*Server]
	NotesHello    bool // variables need what a client's hello offers
}

// Server is one compiled server block.
type Server struct {
	site.Server // without locations

	// The steps of admit; nil where the server has none.
	RealIP *access.RealIP
	Script *route.Script
	Limit  *limit.Connections
	Access request.Handler

	Return *variable.Text // nil: sessions are passed on
	Pass   *variable.Text // to an address of this process; nil: to servers

	Destination *variable.Text // proxy_pass; nil: there is none

	// Find returns where a session goes to; a status that is not 0 is its end, and the reason has been logged.
	Find  func(r *request.Request) (target *connect.Target, status int)
	Waits bool              // Find may have to look a name up
	Way   *connect.Settings // how servers are reached
	Rates [2]*variable.Text // of what goes to the server, and of what comes back, in bytes a second

	ClientID, Username, Password *variable.Text // what clients of MQTT say to the server; nil: their own

	opener wire.Opener
}
