package keyvals

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/keyval"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	State() *state.State
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Keyvals() keyval.Zones
}
