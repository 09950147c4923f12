package connpool_test

import (
	"net/netip"
	"testing"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connpool"
	sockets "github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/upstream"
)

// Another program may listen on the same port with another address family or protocol, and must get no hop count.
func TestHopsCountOnlyOwnListeners(t *testing.T) {
	t.Parallel()
	var own connpool.OwnListenerSet
	own.Add(&sockets.AddressSpec{Addr: netip.MustParseAddrPort("0.0.0.0:1")}, true)
	own.Add(&sockets.AddressSpec{Addr: netip.MustParseAddrPort("[::]:2")}, true)
	own.Add(&sockets.AddressSpec{Addr: netip.MustParseAddrPort("[::]:3"), Options: sockets.SocketOptions{DualStack: true}}, true)
	own.Add(&sockets.AddressSpec{Addr: netip.MustParseAddrPort("127.0.0.1:4")}, true)
	own.Add(&sockets.AddressSpec{Addr: netip.MustParseAddrPort("127.0.0.1:5"), UDP: true}, true)
	local := netip.MustParseAddrPort("192.0.2.1:1")
	for to, want := range map[string]bool{
		"127.0.0.1:1": true, "192.0.2.1:1": true, "192.0.2.2:1": false, "[::1]:1": false,
		"[::1]:2": true, "127.0.0.1:2": false, "127.0.0.1:3": true,
		"0.0.0.0:4": true, "127.0.0.2:4": false, "127.0.0.1:5": false,
	} {
		hop, err := own.NextHop(&client.ConnInfo{Remote: local, Local: local}, 0, &upstream.Addr{AddrPort: netip.MustParseAddrPort(to)}, false)
		if hop.LeadsToHTTP() != want || err != nil {
			t.Errorf("%s: got %+v, %v", to, hop, err)
		}
	}
}
