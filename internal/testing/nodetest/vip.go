package nodetest

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
)

// Holders returns the nodes whose machines have a virtual IP now, whatever the nodes believe.
func (c *Cluster) Holders(vip string) []*Node {
	machines := c.Network.Holders(netip.MustParseAddr(vip))
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !slices.Contains(machines, n.Machine) })
}

// Holder waits until exactly one machine has a virtual IP and runs weir, and returns it.
func (c *Cluster) Holder(vip string) *Node {
	c.T.Helper()
	var holders []*Node
	c.Await("one holder of "+vip, func() error {
		holders = c.Holders(vip)
		if len(holders) != 1 || !holders[0].IsRunning() {
			return fmt.Errorf("the holders are %v", holders)
		}
		return nil
	})
	return holders[0]
}

// CloudHook installs a "run=" program for "mode=cloud" that routes the address to this node, and returns its path.
func (n *Node) CloudHook() string {
	const path = "/usr/local/bin/move-address"
	n.InstallHook(path, func(_ context.Context, args []string) (string, error) {
		n.cluster.Network.Route(netip.MustParseAddr(args[1]), n.Machine)
		return "", nil
	})
	return path
}
