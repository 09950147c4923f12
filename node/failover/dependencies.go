package failover

import (
	"context"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/failover/reach"
	"github.com/weir-lb/weir/node/failover/steering"
)

// clusterAPI is the part of cluster.Cluster that the Service and its parts use.
type clusterAPI interface {
	AwaitMetaBroadcast()
	AwaitsAdmission() bool
	Config() *config.Cluster
	Context() context.Context
	Departure(id state.NodeID) consensus.Departure
	Go(name string, f func())
	Gossip() *gossip.Gossip
	HasLeftGossip() bool
	HasOpenedPorts() bool
	IsJoiningExistingCluster() bool
	IsPartedByRecovery(id string) bool
	IsRejoining() bool
	IsWitness() bool
	Majority() cluster.Majority
	MarkPortsOpened()
	MemberCapabilities(m gossip.Member) capability.Set
	NumActiveMembers() (all, running int)
	NumAliveNodes() int
	PortsOpenedAt() *time.Time
	PublishAddresses(claims string)
	Raft() *consensus.Consensus
	RefreshMeta()
	RejectionReason() string
	SelfCapabilities() capability.Set
	SelfGossipMeta() gossip.NodeMeta
	SelfID() state.NodeID
	reach.Cluster
	steering.Cluster
}

// balancerAPI is the part of lb.Balancer that the Service and its parts use.
type balancerAPI interface {
	AcceptFailure() error
	FollowReadiness(source func() lb.Readiness)
	OpenClientConns() int64
	SetDraining(on bool)
	reach.Balancer
	steering.Balancer
}
