package jointokens

import (
	"context"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/transport"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	ActiveSecret() *transport.Secret
	Config() *config.Cluster
	HandleJoin(h transport.JoinHandler)
	MemberNames() []string
	SharedConfigBlock() [][]string
	State() *state.State
	Store() *store.Store
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	AppliedIndex() uint64
	AwaitLeader(ctx context.Context, wait time.Duration) error
	RaftError(ctx context.Context, err error, consequence string) error
	Sync(ctx context.Context) error
	WriteError(ctx context.Context, err error) error
}
