package portcheck

import "github.com/weir-lb/weir/node/failover/vip"

// failoverAPI is the part of failover.Service that the feature uses.
type failoverAPI interface {
	Nodes() (self vip.Node, others []vip.Node)
}
