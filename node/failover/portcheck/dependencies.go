package portcheck

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/vip"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	AddressView() (self vip.Node, others []vip.Node, hasMajority bool)
}
