package statesync

import (
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/node/internal/stablehash"
)

// All versions must accept each other's entity tags.
func TestHashesMatchReleasedVersions(t *testing.T) {
	t.Parallel()
	cfg := simnode.Parse(t, `http { resolver 10.0.0.53; upstream a { zone a 64k;
		server 10.0.0.1;
		server b.example:81 weight=5 max_conns=10 max_fails=3 fail_timeout=30s slow_start=9s backup down drain route=r resolve locality=z;
		server c.example service=http resolve;
		server unix:/run/app.sock; } }`)
	discovered := []config.UpstreamServer{
		{Address: "web", Host: "web", Port: 80, Discovery: config.ServiceSelector{Provider: "consul", Tags: "a,b", Datacenter: "dc"}},
		{Address: "api", Discovery: config.ServiceSelector{Provider: "kubernetes", Namespace: "ns", Port: "http", IPFamily: "both"}},
	}
	for want, got := range map[uint64]uint64{
		0x42b32c4361801e18: stablehash.ServerLines(cfg.HTTP.Upstreams[0].Servers),
		0x3f88f1818b1ea775: stablehash.ServerLines(discovered),
		0x76978366ed1926b6: stablehash.ServerLines(nil),
	} {
		if got != want {
			t.Errorf("got %#x, want %#x", got, want)
		}
	}
}
