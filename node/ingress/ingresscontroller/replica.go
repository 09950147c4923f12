package ingresscontroller

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// replicaCluster is what a Replica needs of cluster.Cluster.
type replicaCluster interface {
	SetReplica(cluster.Replica)
	Handle(method string, h transport.Handler)
	Config() *config.Cluster
	Link() *transport.Link
	Raft() *consensus.Consensus
	State() *state.State
	SelfID() state.NodeID
	SelfCapabilities() capability.Set
	Member(id string) (gossip.Member, bool)
	Members() []gossip.Member
	ActiveSecret() *transport.Secret
}

// Replica is the part of an Ingress controller that concerns its weir cluster. It implements admin.Feature and cluster.Replica.
type Replica struct {
	admin.BaseFeature
	controller *Controller
	opts       *Options
	cluster    replicaCluster
	quit       func()

	isCurrent       atomic.Bool
	outdatedErr     atomic.Pointer[error]
	membershipErr   atomic.Pointer[error]
	needsRestart    atomic.Bool
	bootstrapExpiry atomic.Pointer[time.Time] // until when this replica may bootstrap
}

// NewReplica returns the Replica of a controller whose cluster is not open yet. quit shuts the node down gracefully.
func NewReplica(c *Controller, nodes replicaCluster, onFirstRoutes, quit func()) *Replica {
	r := &Replica{controller: c, opts: &c.opts, cluster: nodes, quit: quit}
	nodes.SetReplica(r)
	c.onFirstRoutes.Store(&onFirstRoutes)
	nodes.Handle(rpcReplicaStatus, r.handleStatus)
	return r
}

// Controllers implements admin.Feature.
func (r *Replica) Controllers() []admin.Controller {
	list := []admin.Controller{{Name: "API server probes", Run: r.runFreshness}}
	if r.IsOrchestrated() {
		list = append(list, admin.Controller{Name: "StatefulSet membership", Run: r.runMembership})
	}
	if r.opts.managesSecret() {
		list = append(list, admin.Controller{Name: "cluster secret upkeep", Run: r.runSecretUpkeep})
	}
	return list
}

// Problems implements admin.Feature.
func (r *Replica) Problems() []admin.Problem {
	if err := r.membershipErr.Load(); err != nil {
		return []admin.Problem{problemKinds.New("ingress_membership", "", "the replicas cannot form or repair their cluster", (*err).Error())}
	}
	return nil
}

// HasRoutes implements cluster.Replica.
func (r *Replica) HasRoutes() bool { return r.controller.active.Load() != nil }

// OutdatedCause implements cluster.Replica.
func (r *Replica) OutdatedCause() string {
	if err := r.outdatedErr.Load(); err != nil {
		return (*err).Error()
	}
	return ""
}

// IsOrchestrated implements cluster.Replica.
func (r *Replica) IsOrchestrated() bool { return r.opts.isStatefulSet() }

// BootstrapBlocker implements cluster.Replica.
func (r *Replica) BootstrapBlocker() string {
	if expiry := r.bootstrapExpiry.Load(); expiry != nil && time.Now().Before(*expiry) {
		return ""
	}
	return "waiting until all pods of the StatefulSet have confirmed that they have no data"
}

const (
	// rpcReplicaStatus returns a replicaStatus, also to nodes that are not members.
	rpcReplicaStatus     = "ingress-replica"
	replicaStatusTimeout = time.Second
)

// replicaStatus is what a replica says about itself.
type replicaStatus struct {
	ID   state.NodeID        `json:"id"`
	Name string              `json:"name"`
	Copy consensus.LocalCopy `json:"copy"`

	HasLeader      bool `json:"has_leader"`
	HasSeenCluster bool `json:"has_seen_cluster"` // so it will not bootstrap one
	IsCurrent      bool `json:"current"`          // it follows the API server
	IsReady        bool `json:"ready"`
	NeedsRestart   bool `json:"needs_restart"`
}

func (r *Replica) status() replicaStatus {
	raft := r.cluster.Raft()
	leader, _ := raft.Leader()
	local := raft.LocalCopy()
	return replicaStatus{
		ID:             r.cluster.SelfID(),
		Name:           r.cluster.Config().Node,
		Copy:           local,
		HasLeader:      leader != "",
		HasSeenCluster: local.Index > 0 || raft.FoundClusterAddr() != "",
		IsCurrent:      r.isCurrent.Load(),
		IsReady:        r.cluster.SelfCapabilities().Has(capability.ServesClients),
		NeedsRestart:   r.needsRestart.Load() || raft.NeedsNewIdentity(),
	}
}

func (r *Replica) handleStatus(context.Context, transport.RemoteNode, []byte) ([]byte, error) {
	if r.cluster.Raft() == nil {
		return nil, errors.New("the replica is still starting")
	}
	return json.Marshal(r.status())
}

// askReplicas returns the status of those replicas at some node-to-node addresses that respond.
func (r *Replica) askReplicas(ctx context.Context, addrs []string) (list []replicaStatus) {
	ask := func(ctx context.Context, addr string) (s replicaStatus, err error) {
		if addr == config.NodeTCPAddr(r.cluster.Config().Listen).String() {
			return r.status(), nil
		}
		text, err := r.cluster.Link().Call(ctx, addr, rpcReplicaStatus, nil)
		if err == nil {
			err = json.Unmarshal(text, &s)
		}
		return s, err
	}
	for _, response := range transport.QueryAllWithin(ctx, replicaStatusTimeout, addrs, ask) {
		if response.Err == nil {
			list = append(list, response.Value)
		}
	}
	return list
}
