package identity

import (
	"context"

	"github.com/weir-lb/weir/node/admin"
)

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	RaftError(ctx context.Context, err error, consequence string) error
	UnconfirmedNodes(ctx context.Context, index uint64) []admin.MissingNode
	WriteError(ctx context.Context, err error) error
}
