package outlier

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Config() *config.Config
	PeersOf(key config.UpstreamKey) []*upstream.Peer
	UnavailablePeers(key config.UpstreamKey) []upstream.UnavailablePeer
	Upstream(key config.UpstreamKey) *upstream.Upstream
}
