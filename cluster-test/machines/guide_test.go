package machines

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/docrunner"
)

// TestHighAvailabilityGuideWorksBehindUFW runs the guide's commands unchanged. It starts where the previous guide ends: only lb1 has weir.
func TestHighAvailabilityGuideWorksBehindUFW(t *testing.T) {
	c := newCluster(t)
	c.bootNodes(plainNetwork, weirDisk(t), debianDisk(t), debianDisk(t))
	reader := docrunner.New[*machine](t, "lb1", "lb2", "lb3")
	reader.Timeout = timeout
	for _, m := range c.nodes {
		reader.Machines[m.name] = m
	}
	reader.RunSection(guide, "## Set up three nodes")
	reader.RunSection(guide, "## Apply a configuration")
	reader.RunSection(guide, "## Verify the cluster")
	c.awaitHealthy() // the runner does not compare the number of voters
	users := c.logIn(c.client, virtualIP)

	holder := c.holder(virtualIP)
	powerOff(holder)
	users.awaitServed()
	reader.RunSection(guide, "## Test failover")

	powerOn(holder)
	reader.RunSection(guide, "## Verify the cluster")
	users.awaitServed()
	users.checkServedByEachNode()
	for _, m := range c.nodes {
		c.checkFirewallDropsClient(m)
		if restarts := m.run("systemctl show --value -p NRestarts weir"); restarts != "0" {
			t.Errorf("%s: systemd has restarted weir %s times", m.name, restarts)
		}
	}
}

// checkFirewallDropsClient checks that ufw is active: without it, weir would accept the client's connection to a cluster port.
func (c *cluster) checkFirewallDropsClient(m *machine) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
	defer cancel()
	conn, err := c.client.Dial(ctx, "tcp", m.address()+":7946")
	if err == nil {
		conn.Close()
	}
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Errorf("%s: connecting to the gossip port: error %v, want a timeout", m.name, err)
	}
}
