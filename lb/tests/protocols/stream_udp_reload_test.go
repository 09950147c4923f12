package protocols

import (
	"net"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestStreamUDPFollowsReload checks that a client that never pauses keeps its session over a reload only while the new
// configuration still allows it and still leads to its server.
func TestStreamUDPFollowsReload(t *testing.T) {
	t.Parallel()
	one := fixture.StartPacketServer(t, "one")
	two := fixture.StartPacketServer(t, "two")
	names := strings.NewReplacer("ONE", one, "TWO", two)
	conf := func(servers, rest string) string {
		return names.Replace(fixture.StreamConf("upstream u { %s } server { listen 127.0.0.1:9000 udp; %s }", servers, rest))
	}
	b := lbtest.Start(t, conf("server ONE;", "proxy_pass u;"))
	c := fixture.DialPackets(t, b, "127.0.0.1:9000")
	c.RoundTrip("a")
	for _, step := range []struct{ servers, rest, want string }{
		{"server ONE; server TWO weight=100;", "proxy_pass u; deny 192.0.2.1;", "one"},
		{"server TWO;", "proxy_pass u;", "two"},
		{"server ONE;", "proxy_pass u;", "one"},
		{"server ONE down; server TWO;", "proxy_pass u;", "two"},
		{"server TWO;", "proxy_pass ONE;", "one"},
		{"server TWO;", "set $to u; proxy_pass $to;", "two"},
		{"server TWO;", "set $to ONE; proxy_pass $to;", "one"},
	} {
		fixture.Reload(t, b, conf(step.servers, step.rest))
		if got := c.RoundTrip("a"); got != step.want+" a" {
			t.Fatalf("%+v: %q", step, got)
		}
	}
	fixture.Reload(t, b, conf("server TWO;", "set $to ONE; proxy_pass $to; deny all;"))
	if _, err := c.Write([]byte("a")); err != nil {
		t.Fatal(err)
	}
	b.Access.Await(t, "403 ")
}

// TestStreamUDPFailoverWithoutDuplicate checks that the backup gets the datagram that was refused, not one that was delivered.
func TestStreamUDPFailoverWithoutDuplicate(t *testing.T) {
	t.Parallel()
	collector, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer collector.Close()
	b := lbtest.Start(t, fixture.StreamConf("upstream u { server %s; server %s backup; } server { listen 127.0.0.1:9000 udp; proxy_pass u; }",
		collector.LocalAddr(), fixture.StartPacketServer(t, "spare")))
	c := fixture.DialPackets(t, b, "127.0.0.1:9000")
	if _, err := c.Write([]byte("delivered")); err != nil {
		t.Fatal(err)
	}
	if _, _, err := collector.ReadFrom(make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	collector.Close()
	if got := c.RoundTrip("refused"); got != "spare refused" {
		t.Errorf("the backup answered %q", got)
	}
}

// TestStreamUDPRecoveredServer checks that a response clears a server's failures while the session is still open.
func TestStreamUDPRecoveredServer(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.Reload(t, b, fixture.StreamConf(`upstream u { server unix:%s/s fail_timeout=1s; server %s backup; }
		server { listen 127.0.0.1:9000 udp; proxy_pass u; proxy_requests 2; }`, b.Dir, fixture.StartPacketServer(t, "spare")))
	if got := fixture.DialPackets(t, b, "127.0.0.1:9000").RoundTrip("a"); got != "spare a" {
		t.Fatalf("while the primary is down: %q", got)
	}
	fixture.StartPacketServerAt(t, "primary", "unixgram", b.Dir+"/s")
	c := fixture.DialPackets(t, b, "127.0.0.1:9000")
	lbtest.Await(t, func() bool { return c.RoundTrip("a") == "primary a" }, b.Errors.String)
	for range 5 {
		if got := fixture.DialPackets(t, b, "127.0.0.1:9000").RoundTrip("a"); got != "primary a" {
			t.Fatalf("after the primary has recovered: %q", got)
		}
	}
}
