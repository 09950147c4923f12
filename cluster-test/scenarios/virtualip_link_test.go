package scenarios

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/failover"
)

// TestVirtualIPOnSecondInterface checks the failover from a holder whose link to the clients loses what it sends, although it has a
// carrier and the cluster's link works. The router with the address 253 is off.
func TestVirtualIPOnSecondInterface(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for _, c := range []struct {
		name, virtual string
		routes        []string
	}{
		{"metrics", "10.78.0.200", []string{"route add default via 10.78.0.254 metric 100", "route add default via 10.78.0.253 metric 200"}},
		{"policy", "10.78.0.200", []string{"route add default via 10.78.0.254 table 100", "rule add from 10.78.0.0/24 table 100"}},
		{"multipath", "fd78::200", []string{"route add default nexthop via fd78::253 nexthop via fd78::254"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			front := network.New(t, "10.78.0.0/24")
			connect := func(h *network.Host, i int) {
				front.Connect(h, "eth1", fmt.Sprint("10.78.0.", i))
				h.IP(fmt.Sprintf("addr add fd78::%d/64 dev eth1 nodad", i))
			}
			f := startVIPCluster(t, 3, c.virtual, "user nobody;", "", func(f *vipCluster) {
				f.noRoute = true
				f.prepare = func(n *vipNode) {
					if len(f.nodes) == 1 {
						connect(f.router, 254)
						connect(f.client, 100)
					}
					connect(n.Host, len(f.nodes))
					n.IP("route add 10.78.0.0/24 dev eth1 table 100")
					n.IP(c.routes...)
				}
			})
			f.awaitCluster()
			n := f.checkOutage("one-way link", maxFailoverOutage, func(n *vipNode) {
				f.summary.expect(failover.KindCannotHoldVIP + "/" + n.Name)
				f.run(n.Host, "tc", "qdisc", "add", "dev", "eth1", "root", "pfifo", "limit", "0")
			}, true)
			f.awaitStatus(f.otherNode(n), "cannot reach gateway")
			f.repair(n, func() { f.run(n.Host, "tc", "qdisc", "del", "dev", "eth1", "root") })
		})
	}
}

// TestVirtualIPWithLostARPRequests checks that a holder keeps the address while a gateway that ignores its probes answers pings.
func TestVirtualIPWithLostARPRequests(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	f := startVIPCluster(t, 2, "10.77.0.200", "", "")
	f.awaitCluster()
	n := f.holder()
	mac := strings.Fields(f.run(f.router, "ip", "-brief", "link", "show", "eth0"))[2]
	n.IP("neighbor replace 10.77.0.254 dev eth0 nud permanent lladdr " + mac)
	f.filterIngress(n, "arp operation reply arp saddr ip 10.77.0.254 drop")
	f.checkStaysOn("no ARP replies", n)
}

// TestVirtualIPAfterChangeOfMACAddress imitates the failover of a bond with fail_over_mac=active. The kernel announces the new MAC
// address, and no packet of weir may bring the old one back.
func TestVirtualIPAfterChangeOfMACAddress(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for family, virtual := range map[string]string{"-4": "10.77.0.200", "-6": "fd77::200"} {
		t.Run(virtual, func(t *testing.T) {
			t.Parallel()
			const oldMAC, newMAC = "02:00:00:00:08:08", "02:00:00:00:09:09"
			f := startVIPCluster(t, 1, virtual, "user nobody;", "", func(f *vipCluster) {
				f.prepare = func(n *vipNode) { n.IP("link set eth0 address " + oldMAC) }
			})
			n := f.holder()
			f.run(n.Host, "sh", "-c", "cd /proc/sys/net; echo 1 >ipv4/conf/eth0/arp_notify; echo 1 >ipv6/conf/eth0/ndisc_notify")
			n.IP("link set eth0 address " + newMAC)
			f.filterIngress(n, "ether daddr "+oldMAC+" drop") // as a network card does
			f.awaitStable()
			for end := time.Now().Add(2 * time.Second); time.Now().Before(end); sleepCtx(t.Context(), 100*time.Millisecond) {
				for _, neighbor := range []*network.Host{f.router, f.client} {
					cache := f.run(neighbor, "ip", family, "neighbor")
					if strings.Contains(cache, oldMAC) || !strings.Contains(cache, newMAC) {
						t.Fatalf("the %s has these neighbors, want %s and not %s:\n%s", neighbor.Name, newMAC, oldMAC, cache)
					}
				}
			}
		})
	}
}

// TestVirtualIPAfterChangeOfLinkLocalAddress checks an interface that is down while its MAC address changes.
func TestVirtualIPAfterChangeOfLinkLocalAddress(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	f := startVIPCluster(t, 1, "fd77::200", "", "")
	n := f.holder()
	f.run(n.Host, "sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/eth0/keep_addr_on_down")
	n.IP("link set eth0 down")
	f.awaitLog(n, `interface "eth0" is down`)
	n.IP("link set eth0 address 02:00:00:00:09:09 up")
	n.IP("route replace default via fd77::254")
	f.awaitTrue("a probe of the gateway from the new link-local address", func() bool {
		return strings.Contains(f.run(f.router, "ip", "-6", "neighbor"), "fe80::ff:fe00:909")
	})
	f.awaitStable()
}
