package backup

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/store"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	FetchChangeHistory() bool
	RunsCommittedConfig() bool
	State() *state.State
	Store() *store.Store
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Config() *config.Config
	Keyvals() keyval.Zones
	PreloadKeyvals(zone *config.KeyvalZone, list []keyval.Entry)
	UpstreamConfigs() []*config.Upstream
}
