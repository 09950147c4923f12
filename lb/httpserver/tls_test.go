package httpserver

import (
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/site"
)

// A request is checked against the address from its own generation. The connection's address belongs to the reader,
// which changes it on reload while HTTP/2 streams are active.
func TestIsMisdirectedUsesRequestAddress(t *testing.T) {
	t.Parallel()
	open := &site.Server{Conf: &config.Server{ServerSettings: &config.ServerSettings{}}}
	closed := &site.Server{Conf: &config.Server{ServerSettings: &config.ServerSettings{}}}
	closed.Conf.Pos.Line = 1
	closed.Conf.TLS.VerifyClient = config.VerifyClientOn
	x := &exchange{c: &conn{}, listenAddress: &site.Address{DefaultServer: open}, sniServer: open, srv: closed}
	x.r.Conn = &x.c.ConnInfo
	if !x.isMisdirected() {
		t.Error("a request reached a server that requires client certificates through another server's handshake")
	}
}
