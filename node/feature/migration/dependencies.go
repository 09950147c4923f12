package migration

import (
	"context"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	Raft() *consensus.Consensus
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

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	AwaitApplied(ctx context.Context, index uint64) error
	Propose(ctx context.Context, o admin.WriteOptions, command state.Command) (admin.Result, error)
	Sync(ctx context.Context) error
}
