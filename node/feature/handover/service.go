// Package handover decides whether a node may drain, and reports how far its addresses have moved to other nodes. It needs no quorum.
//
//	service.go   the operations, and the problem of a cluster that has only drained nodes
//	peers.go     what the other nodes can take, by gossip and by RPC
//	grant.go     the agreement that leaves a node in service
//	progress.go  the addresses that have not moved yet
package handover

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/outcome"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/feature/failover"
	"github.com/weir-lb/weir/node/vip"
)

// The operations of this feature.
var (
	StartEndpoint = admin.Endpoint[admin.None, admin.None]{
		Method:  "POST",
		Path:    "/process/handover",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "process.drain",
		Mode:    admin.Command,
		Summary: "Drain the node if other nodes confirm that they can take its addresses",
	}
	ProgressEndpoint = admin.Endpoint[admin.None, Progress]{
		Method:  "GET",
		Path:    "/process/handover",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Summary: "List the addresses that no other node has taken yet",
	}
)

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	AddressView() (self vip.Node, others []vip.Node, hasMajority bool)
	Config() *config.Cluster
	Member(id string) (gossip.Member, bool)
	SelfGossipMeta() gossip.NodeMeta
	VIPStatus() []cluster.VIPStatus
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Outcomes() outcome.Traffic
	Readiness() lb.Readiness
}

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	cluster  clusterAPI
	balancer balancerAPI
	failover *failover.Service
	drain    func(user string) error

	startMu  task.SlowMutex // held by the request that sets isAsking
	isAsking atomic.Bool    // see awaitGrant
}

// New returns the Service of a node whose cluster is not open yet. The node must no longer be ready when drain has succeeded.
func New(env *admin.Env, addresses *failover.Service, drain func(user string) error) *Service {
	svc := &Service{env: env, cluster: env.Cluster, balancer: env.Balancer, failover: addresses, drain: drain}
	env.Cluster.HandleJSON(rpcOffer, func(context.Context, string) (any, error) { return svc.ownOffer(), nil })
	return svc
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	describe := func(a *admin.Action, _ admin.Params, _ admin.None) { a.Target = svc.env.SelfName() }
	return []admin.Route{
		StartEndpoint.HandleDescribed(describe, svc.handleStart),
		ProgressEndpoint.Handle(svc.handleProgress),
	}
}

const kindNoReadyNode = "no_ready_node"

var problemKinds = admin.ProblemKinds{
	kindNoReadyNode: {
		Severity:  admin.Critical,
		Component: "cluster",
		Action:    `run "weir node up" on a drained node, or start another node`,
	},
}

// Problems implements admin.Feature. The other reasons for which no node is ready have critical problems of their own.
func (svc *Service) Problems() []admin.Problem {
	if svc.cluster.Config() == nil || svc.balancer.Readiness() != lb.Draining {
		return nil
	}
	if meta := svc.cluster.SelfGossipMeta(); meta.Restarting || meta.Refused { // it no longer sees the other nodes
		return nil
	}
	const cause = "the nodes that could serve clients are draining"
	switch v := svc.view(); {
	case !slices.ContainsFunc(v.peers, peer.isReady):
		return []admin.Problem{problemKinds.New(kindNoReadyNode, "", "no node is ready", cause)}
	case svc.failover.BGP() != nil && !slices.ContainsFunc(v.peers, address{kind: byBGP}.isServedBy):
		return []admin.Problem{problemKinds.New(kindNoReadyNode, "", "no node is ready and announces a route", cause)}
	}
	return nil
}
