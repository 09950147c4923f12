package migration

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	SelfID() state.NodeID
	State() *state.State
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	UpstreamConfigs() []*config.Upstream
}

// syncerAPI is the part of statesync.Syncer that the feature uses.
type syncerAPI interface {
	AcceptOtherSites()
	SuspendServerEdits(upstreams []config.UpstreamKey)
}
