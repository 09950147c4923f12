package purge

import (
	"context"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/capability"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Call(ctx context.Context, id, method string, body []byte) ([]byte, error)
	Capabilities(id string) capability.Set
	SelfID() state.NodeID
	State() *state.State
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	CacheZoneNames() []string
	PurgeTargets(q lb.ExplainRequest) (lb.PurgeTargets, error)
	SyncPurges(list []lb.Purge) error
}
