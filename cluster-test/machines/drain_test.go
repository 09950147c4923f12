package machines

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/program"
)

// TestDrainAndRebootOfEachNodeLosesNothing uses one cluster without and then with "distribute", because each boot takes long.
func TestDrainAndRebootOfEachNodeLosesNothing(t *testing.T) {
	program.SkipUnlessMachinesEnabled(t)
	c := startCluster(t)
	c.apply(siteWithNodeName(t))
	c.awaitHealthy()
	users := c.logIn(c.client, virtualIP)

	t.Log("without distribute")
	users.checkServedDuring(0, func() {
		c.checkStopKeepsUpload(c.holder(virtualIP))
		for remaining := slices.Clone(c.nodes); len(remaining) > 0; {
			// The holder goes first, so that as many drains as possible move the address.
			i := max(0, slices.Index(remaining, c.holder(virtualIP)))
			c.drainAndReboot(remaining[i], func([]*machine) []*machine { return []*machine{c.holder(virtualIP)} })
			remaining = slices.Delete(remaining, i, i+1)
		}
	})
	users.checkServedByEachNode()

	t.Log("with distribute")
	users.checkServedDuring(0, func() {
		c.enableDistribute()
		for _, m := range c.nodes {
			c.drainAndReboot(m, func(ready []*machine) []*machine { return ready })
		}
		c.checkFirewallReloadKeepsUploads()
		c.checkTimeStampsKeepUploads()
	})
	users.checkServedByEachNode()
}

// drainAndReboot follows the guide's steps for maintenance, with an upload on each node that serves the virtual IP. serversAmong returns
// those of the ready nodes. The upload on m outlasts the move of its traffic, and the others outlast its return.
func (c *cluster) drainAndReboot(m *machine, serversAmong func(ready []*machine) []*machine) {
	c.t.Helper()
	c.t.Logf("%s: draining %s", time.Now().UTC().Format(time.TimeOnly), m.name)
	servers := serversAmong(c.nodes)
	finishOthers := c.startUploads(without(servers, m)...)
	finishOwn := func() {}
	if slices.Contains(servers, m) {
		finishOwn = c.startUploads(m)
	}
	drained := m.start("weir node drain --timeout 1m")
	c.awaitRelease(m)
	finishLater := c.startUploads(serversAmong(without(c.nodes, m))...)
	time.Sleep(slowdown * time.Second)
	finishOwn()
	drained()

	m.shutDown("reboot")
	powerOn(m)
	c.awaitHealthy()
	c.startUploads(serversAmong(c.nodes)...)()
	finishOthers()
	finishLater()
}

// checkStopKeepsUpload stops weir on the holder without a drain. The upload outlasts the 5 seconds that the unit otherwise allows.
func (c *cluster) checkStopKeepsUpload(holder *machine) {
	c.t.Helper()
	finish := c.startUploads(holder)
	stopped := holder.start("systemctl stop weir")
	c.awaitRelease(holder)
	time.Sleep(slowdown * 8 * time.Second)
	finish()
	stopped()
	if result := holder.run("systemctl show --value -p Result weir"); result != "success" {
		c.t.Errorf("%s: the result of the unit is %q", holder.name, result)
	}
	holder.run("systemctl start weir")
	c.awaitHealthy()
}

// enableDistribute adds the parameter node by node.
func (c *cluster) enableDistribute() {
	c.t.Helper()
	finish := c.startUploads(c.holder(virtualIP))
	for _, m := range c.nodes {
		m.run(`sed -i 's|address ` + virtualIP + `/24|& distribute|' /etc/weir/weir.conf
			grep distribute /etc/weir/weir.conf
			weir upgrade --watch 2s`)
	}
	c.awaitHealthy()
	finish()
}

// checkFirewallReloadKeepsUploads deletes all rules of each node, also those of ufw. It then saves and loads those that weir restores.
func (c *cluster) checkFirewallReloadKeepsUploads() {
	c.t.Helper()
	finish := c.startUploads(c.nodes...)
	for _, m := range c.nodes {
		if policies := m.run("ip xfrm policy"); !strings.Contains(policies, virtualIP) {
			c.t.Errorf("%s has no XFRM policy for %s: %q", m.name, virtualIP, policies)
		}
		m.run(`nft flush ruleset
			timeout 10 sh -c 'until nft list tables | grep weir; do sleep 0.1; done'
			(echo flush ruleset; nft list ruleset) | nft -f -`)
	}
	time.Sleep(slowdown * time.Second)
	finish()
}

// checkTimeStampsKeepUploads gives each node the fq queue, as for BBR, and a socket that makes the kernel stamp arriving packets with the
// date, as chronyd has. The queue would drop such a packet as too far in the future.
func (c *cluster) checkTimeStampsKeepUploads() {
	c.t.Helper()
	finish := c.startUploads(c.nodes...)
	for _, m := range c.nodes {
		m.run(`tc qdisc replace dev eth0 root fq
			systemd-run perl -MSocket -e 'socket(S, AF_INET, SOCK_DGRAM, 0) and setsockopt(S, SOL_SOCKET, SO_TIMESTAMP, 1) and sleep'`)
	}
	time.Sleep(slowdown * 3 * time.Second)
	c.startUploads(c.nodes...)()
	finish()
}

// awaitRelease waits until m does not have the virtual IP on its interface, and gets no new connections.
func (c *cluster) awaitRelease(m *machine) {
	c.t.Helper()
	c.await(m.name+" to release "+virtualIP, func() error {
		if m.hasVirtualIP(virtualIP) {
			return errors.New("it holds the address")
		}
		for range 15 {
			conn, err := c.connect()
			if err != nil {
				c.t.Errorf("connecting to %s: %v", virtualIP, err)
				return err
			}
			conn.Close()
			if conn.node == m.name {
				return errors.New("it gets new connections")
			}
		}
		return nil
	})
}

func without(nodes []*machine, m *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *machine) bool { return n == m })
}
