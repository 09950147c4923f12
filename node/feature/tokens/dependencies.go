package tokens

import (
	"context"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/transport"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	HandleJSON(method string, h func(ctx context.Context, body string) (any, error))
	Link() *transport.Link
	SelfCapabilities() capability.Set
	Store() *store.Store
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	RaftError(ctx context.Context, err error, consequence string) error
	WriteError(ctx context.Context, err error) error
}
