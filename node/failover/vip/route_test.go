package vip

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/netif"
)

func TestRouteOfRepliesOnLinux(t *testing.T) {
	t.Parallel()
	for family, names := range map[string]*strings.Replacer{
		"IPv4": strings.NewReplacer("VIP", "10.77.0.200", "NET", "10.77.0.0/24", "GW", "10.77.0.25", "OTHER", "10.78.0.254", "FAR", "10.9.0.0/16"),
		"IPv6": strings.NewReplacer("VIP", "fd77::200", "NET", "fd77::/64", "GW", "fd77::25", "OTHER", "fd78::254", "FAR", "fd09::/64"),
	} {
		for _, c := range []struct {
			name, commands string
			want           string // the gateways
			state          routeState
			cloud          string // the gateways with "mode=cloud", if they differ
		}{
			{"metrics", "route add default via GW1 metric 100;route add default via GW2 metric 200", "GW1", routePresent, ""},
			{"multipath", "route add default nexthop via GW1 nexthop via GW2 nexthop via OTHER", "GW1 GW2", routePresent, "GW1 GW2 OTHER"},
			{"subnet rule", "route add default via OTHER;route add default via GW1 table 100;rule add from NET table 100", "GW1", routePresent, "-"},
			{"address rule", "route add default via GW2;route add default via GW1 table 1000;rule add from VIP table 1000", "GW1", routePresent, ""},
			{"other interface", "route add default via OTHER metric 1;route add default via GW1 metric 2;route add default via GW2 metric 3",
				"GW1", routeMissing, "-"},
			{"no default", "route add FAR via GW1", "GW1", routeMissing, "-"},
			{"blackhole", "route add FAR via GW1;route add blackhole default", "GW1", routeMissing, "-"},
		} {
			t.Run(family+" "+c.name, func(t *testing.T) {
				t.Parallel()
				h := network.New(t, "10.77.0.0/24").Host("lb", "10.77.0.1")
				h.IP("link add eth1 up type veth peer name peer", "link set peer up", "addr add 10.78.0.1/24 dev eth1",
					"addr add fd77::1/64 dev eth0 nodad", "addr add fd78::1/64 dev eth1 nodad")
				for command := range strings.SplitSeq(names.Replace(c.commands), ";") {
					if out, err := h.Command("ip", append([]string{"-" + family[3:]}, strings.Fields(command)...)...).CombinedOutput(); err != nil {
						t.Fatalf("%s: %v: %s", command, err, out)
					}
				}
				a := netip.MustParseAddr(names.Replace("VIP"))
				v := config.VirtualIP{Prefix: netip.PrefixFrom(a, a.BitLen()), Interface: "eth0"}
				checkRoute(t, h, v, false, names.Replace(c.want), c.state)
				h.IP("addr add " + a.String() + " dev eth0")
				checkRoute(t, h, v, true, names.Replace(c.want), c.state)
				if c.cloud != "-" {
					checkRoute(t, h, config.VirtualIP{Prefix: v.Prefix, Cloud: true}, true, names.Replace(cmp.Or(c.cloud, c.want)), c.state)
				}
			})
		}
	}
}

func checkRoute(t *testing.T, h *network.Host, v config.VirtualIP, isPresent bool, want string, wantState routeState) {
	t.Helper()
	err := h.InNamespace(func() (err error) {
		var l netif.Interface
		if !v.Cloud {
			l, err = linuxKernel{}.FindInterface(v.Interface, v.Prefix)
		}
		hops, state := newRouteFinder(linuxKernel{}).find(&v, l, isPresent)
		var gateways []string
		for _, hop := range hops {
			gateways = append(gateways, hop.Gateway.String())
		}
		if got := strings.Join(gateways, " "); err == nil && (got != want || state != wantState) {
			err = fmt.Errorf("got %q and state %d, want %q and %d", got, state, want, wantState)
		}
		return err
	})
	if err != nil {
		t.Errorf("present %t, cloud %t: %v", isPresent, v.Cloud, err)
	}
}

func TestLinuxShowsThatClientsBehindTheGatewayAreServed(t *testing.T) {
	t.Parallel()
	lb := network.New(t, "10.77.0.0/24").Host("lb", "10.77.0.1")
	client := network.New(t, "10.78.0.0/24").Host("client", "10.78.0.1")
	network.Route(lb, "10.77.0.254", client, "10.78.0.254", 1500)
	listener, err := lb.Listen("tcp", ":80")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	check := func(when string, wantConfirmed, wantRouted bool) {
		t.Helper()
		_ = lb.InNamespace(func() error {
			l, _ := linuxKernel{}.FindInterface("eth0", netip.Prefix{})
			at := linuxKernel{}.NeighborConfirmedAt(l, netip.MustParseAddr("10.77.0.254"))
			if isRouted := (linuxKernel{}).HasRoutedClients(lb.Addr); at.IsZero() == wantConfirmed || isRouted != wantRouted {
				t.Errorf("%s: the gateway was confirmed at %v; clients are routed: %t", when, at, isRouted)
			}
			return nil
		})
	}
	check("at first", false, false)
	conn, err := client.Dial(t.Context(), "tcp", "10.77.0.1:80")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	check("with a client", true, true)
	lb.IP("route del 10.78.0.1")
	check("without its route", true, false)
}
