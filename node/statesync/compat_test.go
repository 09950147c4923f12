package statesync

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/node/internal/stablehash"
)

// All versions must choose the same nodes to resolve a name, and accept each other's entity tags.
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
	query := state.DNSQuery{Upstream: "app", Question: config.Question{Host: "a.example", Service: "http"}}
	for want, got := range map[uint64]uint64{
		0x42b32c4361801e18: stablehash.ServerLines(cfg.HTTP.Upstreams[0].Servers),
		0x3f88f1818b1ea775: stablehash.ServerLines(discovered),
		0x76978366ed1926b6: stablehash.ServerLines(nil),
		0x9f3cca82846338f0: queryHash(query),
	} {
		if got != want {
			t.Errorf("got %#x, want %#x", got, want)
		}
	}
}

// DNS results decode in both directions, although the first version capitalizes field names.
func TestDNSResultCompatibleWithFirstVersion(t *testing.T) {
	t.Parallel()
	type record struct {
		Target                 string
		Port, Priority, Weight uint16
		Addrs                  []netip.Addr
	}
	former := struct {
		Known, Failing bool
		Records        []record
	}{true, false, []record{{"a.", 80, 1, 2, []netip.Addr{netip.MustParseAddr("10.0.0.1")}}}}
	want := lookupResult{Known: true, Records: []config.Record{{Target: "a.", Port: 80, Priority: 1, Weight: 2, Addrs: former.Records[0].Addrs}}}
	var got lookupResult
	back := former
	back.Records = nil
	for _, way := range []struct{ from, to, want any }{{former, &got, &want}, {want, &back, &former}} {
		text, err := json.Marshal(way.from)
		if err == nil {
			err = json.Unmarshal(text, way.to)
		}
		if err != nil || !reflect.DeepEqual(way.to, way.want) {
			t.Errorf("%s is read as %+v, %v", text, way.to, err)
		}
	}
}
