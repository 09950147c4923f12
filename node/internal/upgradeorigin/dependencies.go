package upgradeorigin

import (
	"context"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	AliveNodesNotInGossip() []string
	Call(ctx context.Context, id, method string, body []byte) ([]byte, error)
	Capabilities(id string) capability.Set
	Config() *config.Cluster
	Context() context.Context
	IsReplica() bool
	NumKnownNodes() int
	OtherAliveNodes() []string
	SelfID() state.NodeID
	State() *state.State
	Store() *store.Store
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	SetDefaultHashMapping(config.HashMapping) error
	UpstreamConfigs() []*config.Upstream
	UsersOfDefaultHashMapping() []config.UpstreamKey
}

// syncerAPI is the part of statesync.Syncer that the feature uses.
type syncerAPI interface {
	AcceptOtherSites()
	SuspendServerEdits(upstreams []config.UpstreamKey)
}
