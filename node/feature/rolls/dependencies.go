package rolls

import (
	"context"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/upstream"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	RunsCommittedConfig() bool
	State() *state.State
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	CloseServerStreams(ctx context.Context, upstreams, addrs []string, period time.Duration)
	PeersOf(key config.UpstreamKey) []*upstream.Peer
	Upstream(key config.UpstreamKey) *upstream.Upstream
	UpstreamConfigs() []*config.Upstream
}
