package purge

import (
	"context"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	AddBeforeServingHook(hook func())
	Call(ctx context.Context, id, method string, body []byte) ([]byte, error)
	Capabilities(id string) capability.Set
	Config() *config.Cluster
	HandleMembersOnly(method string, h func(ctx context.Context, body []byte) ([]byte, error))
	SelfID() state.NodeID
	State() *state.State
	Store() *store.Store
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	CacheZoneNames() []string
	OnPurgeRequest(f func(zone string, key []byte))
	PurgeTargets(q lb.ExplainRequest) (lb.PurgeTargets, error)
	SetDeferredPurges(f func() []lb.Purge)
	SyncPurges(list []lb.Purge) error
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	RaftError(ctx context.Context, err error, consequence string) error
}
