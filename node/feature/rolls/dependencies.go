package rolls

import (
	"context"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/store"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	Raft() *consensus.Consensus
	RunsCommittedConfig() bool
	State() *state.State
	Store() *store.Store
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	CloseServerStreams(ctx context.Context, upstreams, addrs []string, period time.Duration)
	PeersOf(key config.UpstreamKey) []*upstream.Peer
	Upstream(key config.UpstreamKey) *upstream.Upstream
	UpstreamConfigs() []*config.Upstream
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	WriteError(ctx context.Context, err error) error
}
