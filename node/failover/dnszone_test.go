package failover

import (
	"io"
	"net"
	"net/netip"
	"testing"

	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/admin"
)

// A connection that the DNS server has closed stays in TIME_WAIT for a minute. It must not keep the node from restarting.
func TestDNSServerListensAgainAfterTCPQuery(t *testing.T) {
	s := &Service{env: &admin.Env{}, opts: Options{BindDNSSocket: listen.Bind}}
	addr := netip.MustParseAddrPort(loopback.ReserveSubnet(t) + "1:5353")
	for range 2 {
		ln, err := s.listenDNSTCP(addr)
		if err != nil {
			t.Fatal(err)
		}
		client, err := net.Dial("tcp", addr.String())
		if err != nil {
			t.Fatal(err)
		}
		server, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		server.Close()
		io.ReadAll(client)
		client.Close()
		ln.Close()
	}
}
