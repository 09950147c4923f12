package matrix

import (
	"errors"
	"fmt"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/controltest"
)

// The addresses that a router brings to the nodes.
const (
	routedPrefix = "203.0.113.0/24"
	cloudIP      = "203.0.113.10" // a hook moves it
	anycastIP    = "203.0.113.20" // all nodes announce it
)

// setUpRouting gives the machines a virtual IP with mode=cloud, and processes also a bgp block.
func (c *cluster) setUpRouting() {
	for _, n := range c.allMachines() {
		n.clusterLines += fmt.Sprintf(" address %s mode=cloud run=%s;", cloudIP, n.cloudHook())
	}
	if c.processes() == nil {
		return
	}
	const nodeAS = 65001
	router := c.processes().router
	var machines []*harness.Node
	for _, n := range c.allMachines() {
		n.mainConf += fmt.Sprintf("bgp { local_as %d; announce %s; neighbor %v as=%d; }\n", nodeAS, anycastIP, router.Addr, harness.RouterAS)
		machines = append(machines, n.process().Node)
	}
	router.StartBIRD(harness.PeerWith(nodeAS, machines...))
}

// checkRoutes checks that the router sends the clients of cloudIP to a ready node, and those of anycastIP to all of them.
func (t *trial) checkRoutes() error {
	if t.processes() == nil {
		return t.checkHolder(cloudIP)
	}
	var ready []*harness.Node
	for _, n := range t.allMachines() {
		if n.isReady() && (n != t.spare || n.hasBGP()) {
			ready = append(ready, n.process().Node)
		}
	}
	_, err := t.nodeServing(anycastIP)
	return errors.Join(t.processes().router.CheckRoute(anycastIP, ready...), err, t.checkHolder(cloudIP))
}

// hasBGP reports whether the node runs with its bgp block.
func (n *node) hasBGP() bool {
	status, err := query(n, (*controltest.Client).Status)
	return err == nil && status.BGP != nil
}
