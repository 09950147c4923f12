package rollout

import (
	"context"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	SelfID() state.NodeID
}

// envAPI is the part of admin.Env that the feature uses.
type envAPI interface {
	CallNode(ctx context.Context, n admin.Node, method string, body []byte, into any) error
	CatchUpForWrite(ctx context.Context) error
	ServingNodes() []admin.Node
	SelfName() string
	WriteError(ctx context.Context, err error) error
}
