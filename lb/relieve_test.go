package lb

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// TestRelieve: when descriptors run out, connections to servers end that have been idle for a while, and no others.
func TestRelieve(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	b, err := New(Options{Log: &errorlog.Logger{}})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	addr := upstream.Addr{AddrPort: l.Addr().(*net.TCPAddr).AddrPort()}
	pool, err := upstream.NewPool(upstream.Config{Key: config.KeyOf(config.InHTTP, "u"), Servers: []upstream.Server{{
		Addrs: []upstream.Addr{addr}, ServerParams: config.UnwrittenParams(),
	}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	peer, err := pool.Pick(&upstream.PickArgs{})
	if err != nil {
		t.Fatal(err)
	}
	named := connect.NewGroup(connect.Keepalive{Connections: 8, Requests: 100})
	b.current.Store(&generation{upstreams: map[config.UpstreamKey]*upstreamState{config.KeyOf(config.InHTTP, "u"): {idle: named}}})
	asked, err := b.transients.get(transientKey{host: "v"}, []netip.Addr{addr.AddrPort.Addr()})
	if err != nil {
		t.Fatal(err)
	}
	for _, idle := range []*connect.Group{named, asked.Idle} {
		for _, since := range []time.Duration{time.Minute, -time.Minute} {
			idle.Enter()
			c, err := connect.Dial(t.Context(), peer, &connect.Profile{}, 0)
			if err != nil {
				t.Fatal(err)
			}
			idle.Put(c, wire.Now()-int64(since))
		}
	}
	if !b.relieve() || named.Idle() != 1 || asked.Idle.Idle() != 1 {
		t.Errorf("%d and %d are idle, want 1 and 1", named.Idle(), asked.Idle.Idle())
	}
	if b.relieve() {
		t.Error("something ended that was used a moment ago")
	}
}
