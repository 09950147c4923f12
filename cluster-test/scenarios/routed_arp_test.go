package scenarios

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/node/failover/vip"
)

const printARPSysctls = "cd /proc/sys/net/ipv4/conf/eth0 && echo $(cat arp_ignore arp_announce)"

func mustRunScript(t *testing.T, h *network.Host, script string) string {
	t.Helper()
	out, err := h.Command("bash", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// checkARPReply checks whether the first node answers the router's ARP requests for an address.
func (c *routedCluster) checkARPReply(addr string, want bool) {
	c.T.Helper()
	c.router.IP("route replace "+addr+" dev eth1", "ntable change name arp_cache dev eth1 retrans 200")
	mustRunScript(c.T, c.router.Host, "ip neigh flush dev eth1; echo >/dev/udp/"+addr+"/9")
	var entry string
	c.Await("the result of ARP", func() error {
		entry = mustRunScript(c.T, c.router.Host, "ip neigh show "+addr)
		if strings.Contains(entry, "INCOMPLETE") {
			return errors.New(entry)
		}
		return nil
	})
	if strings.Contains(entry, "lladdr") != want {
		c.T.Errorf("the router has %q for %s; a reply is wanted: %t", entry, addr, want)
	}
}

func TestBGPHidesOnlyItsAddressesFromARP(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	c := newRoutedCluster(t)
	n := c.Nodes[0]
	run := func(script string) string { return mustRunScript(t, n.Host, script) }
	const onLink, localRoute, directReturn = "10.77.1.200", "10.77.1.201", "10.77.1.202"
	n.Host.IP("route add local "+localRoute+" dev lo", "addr add "+directReturn+" dev lo")
	harness.WriteTree(t, n.Path(""), map[string]string{"weir.conf": fmt.Sprintf(`user nobody; data data; pid weir.pid; error_log error.log notice;
		bgp { local_as 65001; announce %s %s; neighbor 10.77.1.254 as=65000; }
		http { access_log off; server { listen %s; return 200; } }`, onLink, routedAddr, n.Addr)})
	n.Start()
	c.Await("the notice", func() error { return harness.ContainsAll(n.Log(), "hiding "+onLink) })
	saved := n.Path("saved.nft")
	run("(echo flush ruleset; nft list ruleset) >" + saved + "; nft -f " + saved)
	c.checkARPReply(onLink, false)
	run("nft flush ruleset")
	awaitHidden := func() {
		c.Await("the filter", func() error { return harness.ContainsAll(run("nft list ruleset arp"), onLink+" timeout 20s") })
	}
	awaitHidden()
	for addr, want := range map[string]bool{onLink: false, routedAddr: false, localRoute: true, directReturn: true} {
		c.checkARPReply(addr, want)
	}
	if got := run(printARPSysctls); got != "0 0" {
		t.Errorf("arp_ignore and arp_announce are %s", got)
	}

	// The node's own requests name its address in the target's subnet, also in one that is added later.
	n.Host.IP("addr add 10.77.9.1/24 dev eth0", "route add 10.77.9.254 dev eth0 src "+onLink)
	c.router.IP("addr add 10.77.9.254/24 dev eth1")
	c.Await("the new filter", func() error { return harness.ContainsAll(run("nft list ruleset arp"), "10.77.9.1") })
	c.Await("a request from the new subnet", func() error {
		run("ip neigh flush dev eth0; echo >/dev/udp/10.77.9.254/9")
		return harness.ContainsAll(mustRunScript(t, c.router.Host, "ip neigh show 10.77.9.1"), "lladdr")
	})

	run("echo 1 >/proc/sys/net/ipv4/conf/all/arp_ignore")
	c.checkARPReply(directReturn, false)

	run("echo 0 >/proc/sys/net/ipv4/conf/all/arp_ignore")
	n.Upgrade()
	run("nft -f " + saved)
	c.Await("the current rules", func() error { return harness.ContainsAll(run("nft list ruleset arp"), "10.77.9.1") })
	c.checkARPReply(onLink, false)

	// After a reboot, the file is loaded before the interfaces exist. Its rules apply only until the addresses in it expire.
	n.Kill()
	rebooted := c.Net.Host("rebooted", "10.77.0.99")
	rebooted.IP("link del eth0")
	mustRunScript(t, rebooted, "sed -i -E 's/expires [0-9ms]+/expires 200ms/g' "+saved+"; nft -f "+saved)
	c.Await("the end of the saved addresses", func() error {
		if rules := mustRunScript(t, rebooted, "nft list set arp weir hidden"); strings.Contains(rules, onLink) {
			return errors.New(rules)
		}
		return nil
	})
}

func TestBGPWithoutFilterIgnoresARPOnlyInItsSubnet(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for addr, want := range map[string]string{routedAddr: "0 2", "10.77.0.200": "3 2", "2001:db8::10": "0 0"} {
		h := network.New(t, "10.77.0.0/24").Host("n1", "10.77.0.1")
		err := h.InNamespace(func() error {
			_, err := vip.RenewLoopback(host.Host{}, []netip.Addr{netip.MustParseAddr(addr)})
			return err
		})
		if got := mustRunScript(t, h, printARPSysctls); err != nil || got != want {
			t.Errorf("%s: arp_ignore and arp_announce are %s, want %s; error %v", addr, got, want, err)
		}
	}
}
