package portcheck

import "github.com/weir-lb/weir/node/failover/placement"

// failoverAPI is the part of failover.Service that the feature uses.
type failoverAPI interface {
	Nodes() (self placement.Node, others []placement.Node)
}
