package poolsync

import (
	"context"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
)

// balancerAPI is the part of lb.Balancer that the Service uses.
type balancerAPI interface {
	DNSQueries() []lb.DNSQuery
	KeepOmittedServers(key config.UpstreamKey, q config.Question, drainTime time.Duration) error
	OnUnreachable(f func(config.UpstreamKey, netip.Addr))
	RemovedServers(key config.UpstreamKey, q config.Question) []upstream.RemovedServer
	SetDNSAnswer(key config.UpstreamKey, q config.Question, records []config.Record) error
	SetRemovedServers(key config.UpstreamKey, q config.Question, list []upstream.RemovedServer) error
}

// clusterAPI is the part of cluster.Cluster that the Service uses.
type clusterAPI interface {
	// This node and its tasks.
	Config() *config.Cluster
	Context() context.Context
	Go(name string, f func())
	LacksCurrentVersion() bool
	SelfCapabilities() capability.Set
	SelfID() state.NodeID
	Tasks() *task.Supervisor

	// The other nodes.
	Call(ctx context.Context, id, method string, body []byte) ([]byte, error)
	Gossip() *gossip.Gossip
	HandleMembersOnly(method string, h func(ctx context.Context, body []byte) ([]byte, error))
	IsWitnessNode(id string) bool
	NodeName(id string) string
	NodesWith(need capability.Set) []string
	OtherServingNodes() []string

	// The replicated state.
	Raft() *consensus.Consensus
	State() *state.State
	Store() *store.Store
}

// syncerAPI is the part of statesync.Syncer that the Service uses.
type syncerAPI interface {
	ClientPortsOpen() bool
	HasSameConfig(id string) bool
}
