package members

import (
	"context"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	AllNodeProblems() map[string]string
	Config() *config.Cluster
	Departure(id state.NodeID) consensus.Departure
	IsWitnessNode(id string) bool
	MemberCapabilities(m gossip.Member) capability.Set
	Members() []gossip.Member
	NodeName(id string) string
	Raft() *consensus.Consensus
	RunsCommittedConfig() bool
	SelfCapabilities() capability.Set
	SelfID() state.NodeID
	State() *state.State
}

// syncerAPI is the part of statesync.Syncer that the feature uses.
type syncerAPI interface {
	ComparableConfigHash(id, hash string) string
	ConfigDiffs() map[string]string
	ConfigHash() string
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	HasConfig() bool
	ProcessStats() lb.ProcessStats
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	PlanAndPropose(ctx context.Context, o admin.WriteOptions, command *state.Command, plan func() (state.Change, error)) (admin.Result, error)
	RaftError(ctx context.Context, err error, consequence string) error
	RecordRequest(ctx context.Context, requestID string) error
	TryCatchUp(ctx context.Context) bool
	UnconfirmedNodes(ctx context.Context, index uint64) []admin.MissingNode
	WriteResult(requestID string) (admin.Result, bool)
}
