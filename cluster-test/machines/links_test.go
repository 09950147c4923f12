package machines

import (
	"fmt"
	"strings"
	"testing"
)

const vlanVirtualIP = "192.168.20.20"

// bondedNetwork has a bond of two interfaces, and VLAN 20 on that bond. The bond takes the MAC address of its active interface, so a
// failover changes it.
var bondedNetwork = networkConfig{interfaces: 2, files: map[string]string{
	"eth.network":    "[Match]\nName=eth*\n[Network]\nBond=bond0\n",
	"bond0.netdev":   "[NetDev]\nName=bond0\nKind=bond\n[Bond]\nMode=active-backup\nMIIMonitorSec=100ms\nFailOverMACPolicy=active\n",
	"bond0.network":  "[Match]\nName=bond0\n[Network]\nAddress=192.168.33.HOST/24\nGateway=192.168.33.1\nVLAN=vlan20\n",
	"vlan20.netdev":  "[NetDev]\nName=vlan20\nKind=vlan\n[VLAN]\nId=20\n",
	"vlan20.network": "[Match]\nName=vlan20\n[Network]\nAddress=192.168.20.HOST/24\n[Route]\nGateway=192.168.20.1\nMetric=200\n",
}}

// TestVirtualIPsOnBondAndVLAN has a virtual IP on each. The changes hit all nodes, so that no move of an address can hide a failure.
func TestVirtualIPsOnBondAndVLAN(t *testing.T) {
	c := newCluster(t)
	vlan := c.network.VLAN(20, "192.168.20.0/24")
	vlan.Host("gateway", "192.168.20.1")
	disk := weirDisk(t)
	c.bootNodes(bondedNetwork, disk, disk, disk)
	c.form(fmt.Sprintf("--virtual-ip %s/24 --virtual-ip %s/24", virtualIP, vlanVirtualIP))
	bondUsers := c.logIn(c.client, virtualIP)
	vlanUsers := c.logIn(newClient(vlan, "192.168.20.30"), vlanVirtualIP)
	awaitRecovery := func() {
		t.Helper()
		bondUsers.awaitServed()
		vlanUsers.awaitServed()
		c.awaitHealthy()
		bondUsers.awaitServed()
		vlanUsers.awaitServed()
	}

	t.Log("systemd-networkd restarts, and removes the addresses that it does not know")
	for _, m := range c.nodes {
		m.run("systemctl restart systemd-networkd; /lib/systemd/systemd-networkd-wait-online")
	}
	awaitRecovery()

	t.Log("systemd-networkd creates the VLAN interface again, with another index")
	for _, m := range c.nodes {
		m.run("ip link delete vlan20; systemctl restart systemd-networkd; /lib/systemd/systemd-networkd-wait-online -i vlan20")
	}
	awaitRecovery()

	t.Log("the bonds fail over")
	for _, m := range c.nodes {
		c.failOverBond(m)
	}
	awaitRecovery()

	t.Log("the addresses move to nodes whose MAC addresses have changed")
	for _, u := range []*users{vlanUsers, bondUsers} {
		powerOff(c.holder(u.addr))
		bondUsers.awaitServed()
		vlanUsers.awaitServed()
	}
}

// failOverBond unplugs the active interface of a node's bond, and waits until the bond has another MAC address.
func (c *cluster) failOverBond(m *machine) {
	c.t.Helper()
	active, mac, _ := strings.Cut(m.run("cat /sys/class/net/bond0/{bonding/active_slave,address}"), "\n")
	m.unplug(active)
	c.await("the bond of "+m.name+" to fail over", func() error {
		if m.run("cat /sys/class/net/bond0/address") == mac {
			return fmt.Errorf("it still has the MAC address %s of %s", mac, active)
		}
		return nil
	})
}
