package release

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/capability"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	HasOpenedPorts() bool
	SelfCapabilities() capability.Set
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	CanaryClasses(p canary.Plan) []canary.ClassCounts
	CanarySamples(p canary.Plan) [2]canary.Sample
	PeersOf(key config.UpstreamKey) []*upstream.Peer
	SetCanaryReleases(plans []canary.Plan)
	UnavailablePeers(key config.UpstreamKey) []upstream.UnavailablePeer
	UpstreamConfigs() []*config.Upstream
	UpstreamServers(key config.UpstreamKey) (lb.UpstreamStatus, bool)
}
