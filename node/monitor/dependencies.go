package monitor

import (
	"context"
	"iter"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	AllNodeProblems() map[string]string
	Config() *config.Cluster
	Context() context.Context
	CriticalLocalities() []string
	FailureTolerance() int
	GossipStats() gossip.Stats
	HandleJSON(method string, h func(ctx context.Context, body string) (any, error))
	HasOpenedPorts() bool
	IsAdmittingCrowd() bool
	IsConverging() bool
	IsFullMesh() bool
	IsIsolated() bool
	IsShortOfCPU() bool
	Link() *transport.Link
	Neighbors() []string
	NodeName(id string) string
	NodeProblems(ids []string) map[string]string
	NumAliveNodes() int
	PairRecoveryAdvice() string
	Raft() *consensus.Consensus
	SelfCapabilities() capability.Set
	SelfID() state.NodeID
	State() *state.State
}

// poolsAPI is the part of poolsync.Service that the feature uses.
type poolsAPI interface {
	DNSProblems() []string
}

// syncerAPI is the part of statesync.Syncer that the feature uses.
type syncerAPI interface {
	AwaitsFirstVersion() bool
	ConfigDiffs() map[string]string
	PortsClosedReason() string
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	ChangedStats(reset bool) iter.Seq2[stats.Key, stats.Counts]
	Config() *config.Config
	HangingProbes(key config.UpstreamKey) map[string]bool
	HasConfig() bool
	HasSeries(k stats.Key) bool
	HealthCheckStatus(name config.UpstreamKey) []health.PeerStatus
	NumSeries(kind stats.SeriesKind) int
	OnDiscoveryChange(f func(activity.DiscoveryChange))
	ProcessStats() lb.ProcessStats
	Readiness() lb.Readiness
	Route(key stats.Key) (route lb.Route, isRoute bool)
	SessionSyncStats() lb.SessionSyncStats
	TakeUpstreamActivity() []activity.Upstream
	Stats(f lb.StatsFilter) iter.Seq2[stats.Key, stats.Counts]
	TopClientsAndPaths() []stats.TopRow
	Traces(id string) []*lb.Traced
	TraceSamples(id string) []*lb.Traced
	UpstreamConfigs() []*config.Upstream
	Upstream(key config.UpstreamKey) *upstream.Upstream
	UpstreamTotals() map[config.UpstreamKey]upstream.PoolTotals
	VisitServerWaits(visit func(activity.ServerWait))
	WaitingRequests(id string) []*lb.Traced
}
