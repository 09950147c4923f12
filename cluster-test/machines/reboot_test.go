package machines

import "testing"

func TestRebootOfEachNodeKeepsLogins(t *testing.T) {
	c := startCluster(t)
	users := c.logIn(c.client, virtualIP)
	for _, m := range c.nodes {
		// A connection that is open while the address moves is cut.
		users.checkServedDuring(1, func() {
			m.shutDown("reboot")
			users.awaitServed()
			powerOn(m)
			c.awaitHealthy()
		})
		users.checkServedByEachNode()
	}
}
