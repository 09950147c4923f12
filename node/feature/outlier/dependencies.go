package outlier

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/store"
)

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Config() *config.Config
	PeersOf(key config.UpstreamKey) []*upstream.Peer
	UnavailablePeers(key config.UpstreamKey) []upstream.UnavailablePeer
	Upstream(key config.UpstreamKey) *upstream.Upstream
}

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	RunsCommittedConfig() bool
	Store() *store.Store
}
