// Package handover decides whether a node may drain, reports how far its addresses have moved to other nodes, and predicts a failover.
// It needs no quorum.
//
//	service.go    the operations, and the problem of a cluster that has only drained nodes
//	offer.go      what this node tells the others
//	peers.go      what the other nodes have, by gossip and by RPC
//	findings.go   the upstreams that they do not reach; package placement says whether they can take an address
//	grant.go      the agreement that leaves a fit node in service
//	progress.go   the addresses that have not moved yet
//	report.go     the holder and the possible successors of each address
package handover

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/reach"
	"github.com/weir-lb/weir/node/failover/readiness"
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
	ReadinessEndpoint = admin.Endpoint[admin.None, Readiness]{
		Method:  "GET",
		Path:    "/process/readiness",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Summary: "Tell whether the node takes traffic, and why not",
	}
	ReportEndpoint = admin.Endpoint[admin.None, Report]{
		Method:  "GET",
		Path:    "/cluster/failover",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Summary: "Show why each address is on its node, and check which other nodes could take it",
	}
)

// Readiness says whether a node takes traffic.
type Readiness struct {
	Ready bool `json:"ready"`
	// Reason is why it is not ready, as a phrase that follows its name.
	Reason string `json:"reason,omitempty"`
	// ReturnsAt is when addresses move back to a node that waits after a failure.
	ReturnsAt time.Time `json:"returns_at,omitzero"`
}

// clusterAPI is the part of cluster.Cluster that the feature uses.
type clusterAPI interface {
	Config() *config.Cluster
	Context() context.Context
	Go(name string, run func())
	Member(id string) (gossip.Member, bool)
	SelfGossipMeta() gossip.NodeMeta
}

// failoverAPI is the part of failover.Service that the feature uses.
type failoverAPI interface {
	BGP() *failover.BGPStatus
	Reach() *reach.Tracker
	Readiness() *readiness.Owner
	StandBack()
	VIPStatus() (list []failover.VIPStatus)
	View() failover.View
}

// balancerAPI is the part of lb.Balancer that the feature uses.
type balancerAPI interface {
	Outcomes() outcome.Traffic
	Readiness() lb.Readiness
	UnusedClientConns() int64
}

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	cluster  clusterAPI
	balancer balancerAPI
	failover failoverAPI
	drain    func(user string) error

	startMu    task.SlowMutex                   // held by the request that sets isAsking
	isAsking   atomic.Bool                      // see grant.await
	warnings   atomic.Pointer[[]string]         // of the last drain that was granted
	standsBack atomic.Pointer[standBackRequest] // the latest, which ends the earlier ones
}

// Options holds the dependencies of a Service.
type Options struct {
	Cluster  clusterAPI
	Balancer balancerAPI
	Failover failoverAPI
	Drain    func(user string) error
}

// New returns the Service of a node whose cluster is not open yet. The node must no longer be ready when drain has succeeded.
func New(env *admin.Env, o Options) *Service {
	svc := &Service{env: env, cluster: o.Cluster, balancer: o.Balancer, failover: o.Failover, drain: o.Drain}
	env.Cluster.HandleJSON(rpcOffer, svc.handleOffer)
	return svc
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	describe := func(a *admin.Action, _ admin.Params, _ admin.None) { a.Target = svc.env.SelfName() }
	return []admin.Route{
		StartEndpoint.HandleDescribed(describe, svc.handleStart),
		ProgressEndpoint.Handle(svc.handleProgress),
		ReadinessEndpoint.Handle(svc.handleReadiness),
		ReportEndpoint.Handle(svc.handleReport),
	}
}

func (svc *Service) handleReadiness(*admin.Request, admin.None) (Readiness, error) {
	d := svc.failover.Readiness().Decision()
	return Readiness{Ready: d.IsReady(), Reason: d.Reason, ReturnsAt: d.ReturnsAt}, nil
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
	case !slices.ContainsFunc(v.peers, placement.Node.IsReady):
		return []admin.Problem{problemKinds.New(kindNoReadyNode, "", "no node is ready", cause)}
	case svc.failover.BGP() != nil && !slices.ContainsFunc(v.peers, placement.Address{Kind: placement.ByBGP}.IsServedBy):
		return []admin.Problem{problemKinds.New(kindNoReadyNode, "", "no node is ready and announces a route", cause)}
	}
	return nil
}
