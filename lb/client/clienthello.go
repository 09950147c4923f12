package client

import "github.com/weir-lb/weir/lb/cert"

// HelloInfo implements TLS for a connection that has sent only its ParseClientHello. It provides the `$ssl_…` variables for
// the server name, ciphers and curves.
type HelloInfo struct {
	ServerName string
	Hello      *cert.Hello
}

// ClientVerify implements TLS.
func (HelloInfo) ClientVerify() string { return "NONE" }

// Value implements TLS.
func (g HelloInfo) Value(name string) (string, bool) {
	v := ""
	switch name {
	case "server_name":
		v = g.ServerName
	case "ciphers":
		v = g.Hello.Ciphers()
	case "curves":
		v = g.Hello.Curves()
	}
	return v, v != ""
}
