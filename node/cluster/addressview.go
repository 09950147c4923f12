package cluster

import "github.com/weir-lb/weir/node/failover/vip"

// AddressView returns the nodes as the assignment of addresses sees them, sorted by ID. This node must have a cluster block.
func (c *Cluster) AddressView() (self vip.Node, others []vip.Node, hasMajority bool) {
	view := c.clusterViewForVIPs()
	for _, n := range view.Nodes {
		if n.ID == string(c.SelfID()) {
			self = n
		} else {
			others = append(others, n)
		}
	}
	return self, others, view.Connectivity != vip.InMinority && view.Connectivity != vip.Isolated
}
