package site

import (
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/route"
)

// Address is a listen address with its virtual servers.
type Address struct {
	ListenIndex       int
	TLS               bool
	HTTP2             bool // the listen directive has the http2 parameter; a server block can also enable HTTP/2
	QUIC              bool // a UDP address for HTTP/3; TLS is set too
	ProxyProtocol     bool
	OwnListener       *connpool.OwnListener
	DefaultServer     *Server
	Hosts             *route.HostTable[*Server]
	headerLimits      headerLimits
	RecordClientHello bool // keep the TLS ClientHello's data, because the configuration's variables use it

	narrow *Address // see Narrow
}

// ServerForSNI returns the server for an SNI name and whether one of its server names matched. A nil name selects the
// default server. The error reports a regular expression timeout.
func (a *Address) ServerForSNI(name []byte) (server *Server, matched bool, err error) {
	if name == nil {
		return a.DefaultServer, false, nil
	}
	return a.Hosts.Match(name)
}
