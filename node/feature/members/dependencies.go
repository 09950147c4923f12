package members

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	AllNodeProblems() map[string]string
	Config() *config.Cluster
	NodeName(id string) string
	RunsCommittedConfig() bool
	SelfID() state.NodeID
	State() *state.State
}

// syncerAPI is the part of statesync.Syncer that the feature uses.
type syncerAPI interface {
	ComparableConfigHash(id, hash string) string
	ConfigDiffs() map[string]string
	ConfigHash() string
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	HasConfig() bool
	ProcessStats() lb.ProcessStats
}
