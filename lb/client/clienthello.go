package client

import "github.com/weir-lb/weir/lb/tlsconfig"

// ClientHelloVars implements TLSInfo for a connection that has sent only its ClientHello. It provides the `$ssl_…`
// variables for the server name, ciphers and curves.
type ClientHelloVars struct {
	ServerName string
	Hello      *tlsconfig.ClientHello
}

// ClientVerify implements TLSInfo.
func (ClientHelloVars) ClientVerify() string { return "NONE" }

// VariableValue implements TLSInfo.
func (g ClientHelloVars) VariableValue(name string) (string, bool) {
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
