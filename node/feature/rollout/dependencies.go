package rollout

import (
	"context"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	SelfID() state.NodeID
	SetVersionSource(versionState func() capability.VersionState)
	Store() *store.Store
}

// envAPI is the part of admin.Env that the feature uses.
type envAPI interface {
	CallNode(ctx context.Context, n admin.Node, method string, body []byte, into any) error
	ServingNodes() []admin.Node
	SelfName() string
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	WriteError(ctx context.Context, err error) error
	CatchUpForWrite(ctx context.Context) error
}
