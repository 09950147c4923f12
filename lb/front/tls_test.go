package front

import (
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/site"
)

// A request is judged by the address of its own generation. That of its connection is the reader's, who changes it at a reload while
// streams of HTTP/2 are in work.
func TestMisnamedLeavesTheConnectionAlone(t *testing.T) {
	t.Parallel()
	open, closed := &site.Server{Conf: &config.Server{}}, &site.Server{Conf: &config.Server{}}
	closed.Conf.Pos.Line = 1
	closed.Conf.TLS.VerifyClient = config.VerifyOn
	x := &exchange{c: &conn{}, address: &site.Address{Default: open}, sni: open, srv: closed}
	if !x.misnamed() {
		t.Error("a request has reached a server that asks for certificates, by the handshake of another")
	}
}
