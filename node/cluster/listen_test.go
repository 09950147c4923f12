package cluster

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestSelectListenAddr(t *testing.T) {
	t.Parallel()
	const twoNetworks = "127.0.0.1/8 fe80::1/64 203.0.113.5/24 10.0.0.5/24"
	for name, c := range map[string]struct {
		local, seeds, allow, virtualIP string
		routes                         map[string]string // source address by destination
		want                           string
	}{
		"listed in join": {local: twoNetworks, seeds: "203.0.113.9:7946 10.0.0.5:8000", want: "10.0.0.5:8000"},
		"route to a seed": {
			local:  twoNetworks,
			seeds:  "10.9.0.1:7946",
			routes: map[string]string{"10.9.0.1": "10.0.0.5", "198.51.100.1": "203.0.113.5"},
			want:   "10.0.0.5:7946",
		},
		"default route":      {local: twoNetworks, routes: map[string]string{"198.51.100.1": "203.0.113.5"}, want: "203.0.113.5:7946"},
		"IPv6 default route": {local: "fd00::5/64 fd01::5/64", routes: map[string]string{"2001:db8::1": "fd01::5"}, want: "[fd01::5]:7946"},
		"allow":              {local: twoNetworks, allow: "10.0.0.0/24", routes: map[string]string{"198.51.100.1": "203.0.113.5"}, want: "10.0.0.5:7946"},
		"own name is loopback": {
			local: twoNetworks, seeds: "127.0.0.1:7946 10.0.0.6:7946", routes: map[string]string{"127.0.0.1": "127.0.0.1"}, want: "10.0.0.5:7946"},
		"virtual IP is the route's source": {
			local:     "10.0.0.20/24 " + twoNetworks,
			seeds:     "10.0.0.6:7946",
			virtualIP: "10.0.0.20/24",
			routes:    map[string]string{"10.0.0.6": "10.0.0.20"},
			want:      "10.0.0.5:7946",
		},
		"ambiguous":     {local: twoNetworks, want: `cannot choose among this host's addresses [203.0.113.5 10.0.0.5]; define "listen"`},
		"only loopback": {local: "127.0.0.1/8", want: "this host has no address"},
	} {
		conf := &config.Cluster{}
		if c.allow != "" {
			conf.Allow = []netip.Prefix{netip.MustParsePrefix(c.allow)}
		}
		if c.virtualIP != "" {
			conf.Addresses = []config.VirtualIP{{Prefix: netip.MustParsePrefix(c.virtualIP)}}
		}
		var local []netip.Prefix
		for text := range strings.FieldsSeq(c.local) {
			local = append(local, netip.MustParsePrefix(text))
		}
		var seeds []netip.AddrPort
		for text := range strings.FieldsSeq(c.seeds) {
			seeds = append(seeds, netip.MustParseAddrPort(text))
		}
		addr, err := selectListenAddr(conf, local, seeds, func(to netip.Addr) netip.Addr {
			source, _ := netip.ParseAddr(c.routes[to.String()])
			return source
		})
		got := addr.String()
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
