package lb

import (
	"math"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// TestShedIdleConns checks that running out of descriptors closes only upstream connections that have been idle for a
// while.
func TestShedIdleConns(t *testing.T) {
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
	pool, err := upstream.NewPool(upstream.Config{Key: config.UpstreamKeyOf(config.InHTTP, "u"), Servers: []upstream.Server{{
		Addrs: []upstream.Addr{addr}, ServerParams: config.DefaultServerParams(),
	}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	peer, err := pool.Pick(&upstream.PickArgs{})
	if err != nil {
		t.Fatal(err)
	}
	named := connpool.NewConnPool(connpool.KeepaliveLimits{MaxIdleConns: 8, MaxRequests: 100})
	b.currentGen.Store(&generation{
		generationResources: &generationResources{},
		upstreams:           map[config.UpstreamKey]*upstreamState{config.UpstreamKeyOf(config.InHTTP, "u"): {idleConns: named}},
	})
	onDemand, err := b.onDemandUpstreams.getOrCreate(proxyDestination{host: "v"}, []netip.Addr{addr.AddrPort.Addr()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, idle := range []*connpool.ConnPool{named, onDemand.IdleConns} {
		for _, since := range []time.Duration{time.Minute, -time.Minute} {
			idle.IncrementBusyConns()
			c, err := connpool.Dial(t.Context(), peer, &connpool.DialProfile{}, 0)
			if err != nil {
				t.Fatal(err)
			}
			idle.Release(c, wire.Now()-int64(since))
		}
	}
	if !b.shedIdleConns() || named.NumIdle() != 1 || onDemand.IdleConns.NumIdle() != 1 {
		t.Errorf("%d and %d are idle, want 1 and 1", named.NumIdle(), onDemand.IdleConns.NumIdle())
	}
	if b.shedIdleConns() {
		t.Error("a recently used connection was shed")
	}
}

func TestQUICBudgetFollowsProcessLimits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ files, memory, want int64 }{
		{256, math.MaxInt64, 32 << 20},
		{1 << 20, 256 << 20, 128 << 20},
		{1 << 20, 1, 128 << 10},
	} {
		if got := quicBudgetFor(c.files, c.memory); got != c.want {
			t.Errorf("%d files and %d bytes: got %d, want %d", c.files, c.memory, got, c.want)
		}
	}
}
