package reach

import (
	"context"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/config"
	raftstate "github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/readiness"
)

// Cluster is the part of cluster.Cluster that a Tracker uses.
type Cluster interface {
	Config() *config.Cluster
	Files() *durable.Dir
	Go(name string, f func())
	Gossip() *gossip.Gossip
	HasOpenedPorts() bool
	IsChangingVersion() bool
	IsReplica() bool
	Members() []gossip.Member
	NumAliveNodes() int
	OtherServingNodes() (ids []string)
	RunsCommittedConfig() bool
	SelfCapabilities() capability.Set
	SelfID() raftstate.NodeID
	Tasks() *task.Supervisor
}

// Balancer is the part of lb.Balancer that a Tracker uses.
type Balancer interface {
	AllUpstreams() (list []*upstream.Upstream)
	Config() *config.Config
	DegradedUpstreams() (keys []config.UpstreamKey)
	Outcomes() (t outcome.Traffic)
	ProbePeer(ctx context.Context, p *upstream.Peer) error
	ProbeSource(key config.UpstreamKey) (source netip.Addr, isExact bool)
	RecheckHealth(key config.UpstreamKey)
	TakeUnansweredUpstreams(wait time.Duration) []*upstream.Upstream
	TakeUpstreamDemand() []upstream.Demand
	Upstream(key config.UpstreamKey) *upstream.Upstream
}

// failoverAPI is the part of failover.Service that a Tracker uses.
type failoverAPI interface {
	GiveUpTrafficDelay() time.Duration
	HeldVIPs() []string
	MayHaveUnreachableRival() bool
	Readiness() *readiness.Owner
}
