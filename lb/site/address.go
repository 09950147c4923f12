package site

import "github.com/weir-lb/weir/lb/route"

// Address is a listen address with its virtual servers.
type Address struct {
	Spec              int
	TLS               bool
	HTTP2             bool // set by the listen directive; a server can also enable HTTP/2
	ProxyProtocol     bool
	Default           *Server
	Hosts             *route.Hosts[*Server]
	headerLimits      headerLimits
	RecordClientHello bool // variables need data from the ParseClientHello
}

// ServerForSNI returns the server for an SNI name, which may be nil, and whether one of its names matched. The error
// reports a regular expression timeout.
func (a *Address) ServerForSNI(name []byte) (server *Server, matched bool, err error) {
	if name == nil {
		return a.Default, false, nil
	}
	return a.Hosts.Match(name)
}
