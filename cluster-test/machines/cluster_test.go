package machines

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	guide     = "docs/guides/high-availability.md"
	virtualIP = "192.168.33.20"
)

// A cluster is the network of the high availability guide. The nodes are virtual machines, and the other hosts are network namespaces.
type cluster struct {
	t       *testing.T
	network *network.Network
	client  *network.Host
	nodes   []*machine
}

// newCluster returns the network with its gateway, backends and client, but without nodes.
func newCluster(t *testing.T) *cluster {
	t.Helper()
	program.SkipUnlessMachinesEnabled(t)
	c := &cluster{t: t, network: network.New(t, "192.168.33.0/24")}
	c.network.Host("gateway", "192.168.33.1")
	c.client = newClient(c.network, "192.168.33.30")
	harness.StartGuideBackends(t, c.network)
	return c
}

// startCluster returns three healthy nodes that serve the guide's site on its virtual IP.
func startCluster(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t)
	disk := weirDisk(t)
	c.bootNodes(plainNetwork, disk, disk, disk)
	c.form("--virtual-ip " + virtualIP + "/24")
	return c
}

// A networkConfig has files for /etc/systemd/network. In them, HOST stands for the last byte of a node's addresses.
type networkConfig struct {
	interfaces int
	files      map[string]string
}

var plainNetwork = networkConfig{interfaces: 1, files: map[string]string{
	"eth0.network": "[Match]\nName=eth0\n[Network]\nAddress=192.168.33.HOST/24\nGateway=192.168.33.1\n",
}}

// bootNodes adds a node for each disk: lb1 at 192.168.33.21, lb2 at 192.168.33.22 and so on.
func (c *cluster) bootNodes(config networkConfig, disks ...string) {
	c.t.Helper()
	epoch := time.Now()
	for i, disk := range disks {
		m := newMachine(c.t, fmt.Sprint("lb", i+1), disk)
		m.epoch = epoch
		m.network = c.network
		for j := range config.interfaces {
			m.macs = append(m.macs, fmt.Sprintf("52:54:00:00:%02x:%02x", i+1, j))
		}
		c.nodes = append(c.nodes, m)
	}
	c.t.Cleanup(c.logFailure)
	powerOn(c.nodes...)
	for i, m := range c.nodes {
		for name, text := range config.files {
			if strings.HasSuffix(name, ".network") {
				text += "[Network]\nLinkLocalAddressing=no\n" // or each boot would wait for an IPv6 router
			}
			m.writeFile("/etc/systemd/network/"+name, strings.NewReader(strings.ReplaceAll(text, "HOST", fmt.Sprint(21+i))))
		}
		m.run(`echo $HOSTNAME >/etc/hostname
			echo "127.0.1.1 $HOSTNAME" >>/etc/hosts
			networkctl reload
			sync`)
	}
	for _, m := range c.nodes {
		m.run("/lib/systemd/systemd-networkd-wait-online")
	}
}

// address returns the node's own IP address.
func (m *machine) address() string { return "192.168.33.2" + strings.TrimPrefix(m.name, "lb") }

// form makes a cluster of the nodes, with options for `weir cluster init`, and applies the guide's site.
func (c *cluster) form(options string) {
	c.t.Helper()
	secret := regexp.MustCompile(`weir1-\S+`).FindString(c.nodes[0].run("weir cluster init shop " + options))
	for _, m := range c.nodes[1:] {
		m.run("weir cluster join " + secret)
	}
	c.awaitHealthy()
	c.apply(guideSite(c.t))
	c.awaitHealthy()
}

// guideSite returns the http block of the high availability guide.
func guideSite(t *testing.T) string {
	t.Helper()
	return harness.CodeBlocks(t, guide, "## Apply a configuration")[0].Text
}

// apply makes site the shared configuration.
func (c *cluster) apply(site string) {
	c.t.Helper()
	c.nodes[0].writeFile("/etc/weir/site.conf", strings.NewReader(site))
	c.nodes[0].run("weir config apply --now /etc/weir/site.conf")
}

// awaitHealthy waits until each node reports a healthy cluster of three voters.
func (c *cluster) awaitHealthy() {
	c.t.Helper()
	for _, m := range c.nodes {
		c.await(m.name+" to report a healthy cluster", func() error {
			out, err := m.Output("weir status")
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return harness.ContainsAll(out, ": healthy", "nodes: 3,", "the quorum tolerates 1 more failure")
		})
	}
}

// holder waits until exactly one running node has a virtual IP in its kernel, and returns that node.
func (c *cluster) holder(addr string) *machine {
	c.t.Helper()
	var holders []*machine
	c.await("one holder of "+addr, func() error {
		holders = nil
		for _, m := range c.nodes {
			if m.IsOn() && m.hasVirtualIP(addr) {
				holders = append(holders, m)
			}
		}
		if len(holders) != 1 {
			return fmt.Errorf("%d nodes have it", len(holders))
		}
		return nil
	})
	return holders[0]
}

// hasVirtualIP reports whether the node holds addr. The loopback interface does not count: it has addr while peers pass packets on.
func (m *machine) hasVirtualIP(addr string) bool {
	m.t.Helper()
	return m.run("ip -brief address show to "+addr+" | sed '/^lo /d'") != ""
}

// await calls check until it succeeds. The pauses leave the CPUs to the machines.
func (c *cluster) await(what string, check func() error) {
	c.t.Helper()
	start := time.Now()
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	for err := check(); err != nil; err = check() {
		if !tick.Sleep(ctx, time.Second) {
			c.t.Fatalf("waiting for %s: %v", what, err)
		}
	}
	c.t.Logf("waited %v for %s", time.Since(start).Round(time.Second), what)
}

// logFailure logs the state of the running nodes if the test has failed.
func (c *cluster) logFailure() {
	if !c.t.Failed() {
		return
	}
	for _, m := range c.nodes {
		out, err := m.Output("weir status; ip -brief address; journalctl -b -n 10 -u weir; tail -n 30 /var/log/weir/error.log")
		c.t.Logf("%s: %v\n%s", m.name, err, out)
	}
}
