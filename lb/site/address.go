package site

import "github.com/weir-lb/weir/lb/route"

// Address is a listening address with its virtual servers.
type Address struct {
	Spec          int
	TLS           bool
	HTTP2         bool // by its listen directive; a server's own setting counts as well
	ProxyProtocol bool
	Default       *Server
	Hosts         *route.Hosts[*Server]
	heads         headLimits
	NotesHello    bool // variables need what a client's hello offers
}

// Named returns the server that a name in a handshake leads to, and whether it has that name; nil is none.
// The error reports a regular expression that timed out.
func (a *Address) Named(name []byte) (server *Server, named bool, err error) {
	if name == nil {
		return a.Default, false, nil
	}
	return a.Hosts.Named(name)
}
