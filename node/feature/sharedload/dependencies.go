package sharedload

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/loadsync"
	"github.com/weir-lb/weir/node/transport"
)

// clusterNode is the part of cluster.Cluster that this feature uses.
type clusterNode interface {
	AliveNodesNotInGossip() []string
	Config() *config.Cluster
	HasOpenedPorts() bool
	Link() *transport.Link
	Members() []gossip.Member
	NodeName(id string) string
	SelfID() state.NodeID
	SetSharesLoad(on bool)
}

// balancer is the part of lb.Balancer that this feature uses.
type balancer interface {
	SharedLoadZones() map[string]loadsync.Zone
}
