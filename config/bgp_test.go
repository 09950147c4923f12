package config

import (
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
)

func loadMain(text string) (*Config, error) {
	return Load(testOptions(map[string]string{testMain: text + " http {}"}))
}

func TestBGPBlock(t *testing.T) {
	t.Parallel()
	cfg, err := loadMain(`bgp {
		neighbor 192.0.2.1 as=65000;
		neighbor 169.254.0.1:1179 as=64086.59904 source=169.254.0.2;
		neighbor 2001:db8::1 multihop=2 as=65000 password_file=/etc/bgp.key;
		local_as 4200000000;
		announce 203.0.113.10/32 2001:db8:1::10;
		community 65000:100 no-export 65000:100;
		community 4200000000:1:2;
	}`)
	if err != nil {
		t.Fatal(err)
	}
	got := *cfg.BGP
	got.Pos = Pos{}
	for i := range got.Neighbors {
		got.Neighbors[i].Pos = Pos{}
	}
	want := BGP{
		LocalAS:          4200000000,
		HoldTime:         9 * time.Second,
		Addresses:        []netip.Addr{netip.MustParseAddr("203.0.113.10"), netip.MustParseAddr("2001:db8:1::10")},
		Communities:      []uint32{65000<<16 | 100, 0xffffff01},
		LargeCommunities: [][3]uint32{{4200000000, 1, 2}},
		Neighbors: []BGPNeighbor{
			{Addr: netip.MustParseAddrPort("192.0.2.1:179"), AS: 65000, TTL: 1},
			{Addr: netip.MustParseAddrPort("169.254.0.1:1179"), AS: 4200000000, TTL: 255, Source: netip.MustParseAddr("169.254.0.2")},
			{Addr: netip.MustParseAddrPort("[2001:db8::1]:179"), AS: 65000, TTL: 2, PasswordFile: "/etc/bgp.key"},
		},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}

func TestRoutedAddressErrors(t *testing.T) {
	t.Parallel()
	const cluster = "cluster { name a; node b; data d; secret s; %s }"
	bgp := func(more string) string {
		return "bgp { local_as 65001; announce 203.0.113.10; neighbor 192.0.2.1 as=65000; " + more + " }"
	}
	var addresses, communities string
	for i := range maxBGPAddresses {
		addresses += fmt.Sprint(" 198.51.100.", i)
		communities += fmt.Sprint(" 1:", i)
	}
	for text, want := range map[string]string{
		"bgp { announce 203.0.113.10; neighbor 192.0.2.1 as=1; }": `no "local_as"`,
		"bgp { local_as 1; neighbor 192.0.2.1 as=1; }":            `no "announce"`,
		"bgp { local_as 1; announce 203.0.113.10; }":              `no "neighbor"`,
		"bgp { local_as 0; }":                                     "invalid AS number",
		"bgp { local_as 23456; }":                                 "invalid AS number",
		"bgp { local_as 4294967296; }":                            "invalid AS number",
		bgp("") + bgp(""):                                         "is duplicate",
		bgp("hold_time 2s;"):                                      "from 3s",
		bgp("hold_time 65536;"):                                   "from 3s",
		bgp("router_id 2001:db8::1;"):                             "must be an IPv4 address",
		bgp("announce 203.0.113.0/24;"):                           "single IP addresses",
		bgp("announce distribute;"):                               "single IP addresses",
		bgp("announce 203.0.113.11 distribute;"):                  `requires a "cluster" block`,
		bgp("announce 127.0.0.1;"):                                "cannot be announced",
		bgp("announce 203.0.113.10;"):                             "duplicate address",
		bgp("announce 2001:db8::10;"):                             `requires a "neighbor" with an IPv6 address`,
		bgp("announce" + addresses + ";"):                         "too many addresses",
		bgp("community" + communities + ";"):                      "too many communities",
		bgp("community 65536:1;"):                                 "invalid community",
		bgp("neighbor 2001:db8::1 as=1;"):                         "no IPv6 address to announce",
		bgp("neighbor router.example.com as=1;"):                  "requires a unicast IP address",
		bgp("neighbor fe80::1%eth0 as=1;"):                        "link-local addresses are not supported",
		bgp("neighbor 192.0.2.1:179 as=1;"):                       "duplicate neighbor",
		bgp("neighbor 192.0.2.2;"):                                `must have "as"`,
		bgp("neighbor 192.0.2.2 as=1 multihop=0;"):                "invalid parameter",
		bgp("neighbor 192.0.2.2 as=1 source=2001:db8::1;"):        "invalid parameter",
		bgp("neighbor 192.0.2.2 as=1 source=203.0.113.10;"):       "is announced",

		bgp("") + fmt.Sprintf(cluster, "address 203.0.113.10/24;"):                                                        "also a virtual IP",
		fmt.Sprintf(cluster, "address 203.0.113.10 mode=api run=/a;"):                                                     "invalid parameter",
		fmt.Sprintf(cluster, "address 203.0.113.10 mode=arp run=/a;"):                                                     "requires a prefix length",
		fmt.Sprintf(cluster, "address 203.0.113.10/24 mode=cloud run=/a;"):                                                "does not allow",
		fmt.Sprintf(cluster, "address 203.0.113.10 dev eth0 mode=cloud run=/a;"):                                          "does not allow",
		fmt.Sprintf(cluster, "address 203.0.113.10 mode=cloud run=/a gateway=192.0.2.1;"):                                 "does not allow",
		fmt.Sprintf(cluster, "address 203.0.113.10 mode=cloud run=/a distribute;"):                                        "does not allow",
		fmt.Sprintf(cluster, "address 203.0.113.10/24 distribute keep_connections=off;"):                                  "does not allow",
		fmt.Sprintf(cluster, "address 203.0.113.10/24 distribute distribute;"):                                            "invalid parameter",
		fmt.Sprintf(cluster, "address 203.0.113.10/24 keep_connections=30s;"):                                             "invalid parameter",
		bgp("neighbor 192.0.2.2 as=1 password_file=/srv/k;") + fmt.Sprintf(cluster, "") + "shared_config { write /srv; }": "must not contain",
	} {
		if _, err := loadMain(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.150s: got %v, want %q", text, err, want)
		}
	}
}

func TestDistributeAppliesToItsOwnLine(t *testing.T) {
	t.Parallel()
	cfg, err := loadMain(`cluster { name a; node b; data d; secret s; address 192.0.2.8/24 distribute; address 192.0.2.9/24 keep_connections=off; }
		bgp { local_as 1; neighbor 192.0.2.1 as=2; announce 203.0.113.1 203.0.113.2 distribute; announce 203.0.113.3; }`)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(cfg.BGP.Addresses, cfg.BGP.Distributed); got != "[203.0.113.1 203.0.113.2 203.0.113.3] [203.0.113.1 203.0.113.2]" {
		t.Errorf("got %s", got)
	}
	if v := cfg.Cluster.Addresses; !v[0].Distribute || !v[0].KeepsConnections() || v[1].Distribute || v[1].KeepsConnections() {
		t.Errorf("got %+v", v)
	}
}
