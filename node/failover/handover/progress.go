package handover

import (
	"context"
	"slices"
	"time"

	"github.com/weir-lb/weir/discovery/zone"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/placement"
)

// Progress describes how far the addresses of a node have moved.
type Progress struct {
	Pending []PendingAddress `json:"pending,omitempty"`
	// SettleSeconds is how long Pending must stay empty until routers and resolvers have followed.
	SettleSeconds int `json:"settle_seconds"`
	// NoOtherReady is set in a cluster that has no other ready node.
	NoOtherReady bool `json:"no_other_ready,omitempty"`
	// Requests counts the finished requests and stream sessions, except those of monitoring endpoints.
	Requests uint64 `json:"requests"`
	// UnusedConnections counts the client connections that have not begun a request.
	UnusedConnections int64 `json:"unused_connections,omitempty"`
	// Warnings says what the successors could not confirm when StartEndpoint last drained the node.
	Warnings []string `json:"warnings,omitempty"`
}

// PendingAddress is an address that no other ready node serves in place of this one.
type PendingAddress struct {
	Address string `json:"address"` // a description, such as "virtual IP 192.0.2.1"
	State   string `json:"state"`
	Reason  string `json:"reason"`
}

// The values of PendingAddress.State.
const (
	StateMoving      = "moving"
	StateHookRunning = "hook_running"
	StateHookFailed  = "hook_failed"
	StateNoSuccessor = "no_successor"
)

const (
	// settleSeconds is the time that routers and ARP caches get.
	settleSeconds = 1
	// unconfirmedSettleSeconds applies if only gossip vouches for a successor. It covers the detection of its failure.
	unconfirmedSettleSeconds = 10
	confirmTimeout           = 3 * time.Second
)

const reasonNoMajority = "this node reaches no majority of the cluster, without which no hook runs"

func (svc *Service) handleProgress(r *admin.Request, _ admin.None) (Progress, error) {
	traffic := svc.balancer.Outcomes()
	progress := Progress{Requests: traffic[outcome.Requests].Total() + traffic[outcome.Sessions].Total()}
	progress.UnusedConnections = svc.balancer.UnusedClientConns()
	if svc.cluster.Config() == nil {
		return progress, nil
	}
	if warnings := svc.warnings.Load(); warnings != nil && svc.balancer.Readiness() == lb.Draining {
		progress.Warnings = *warnings
	}
	v := svc.view()
	progress.NoOtherReady = !slices.ContainsFunc(v.peers, placement.Node.IsReady)
	for _, a := range v.addresses {
		if a.IsHere || !slices.ContainsFunc(v.peers, a.IsServedBy) {
			progress.Pending = append(progress.Pending, v.pending(a, v.peers))
		}
		progress.SettleSeconds = max(progress.SettleSeconds, settleSeconds)
		if a.Kind == placement.ByDNS {
			progress.SettleSeconds = settleSeconds + zone.TTLSeconds
		}
	}
	if progress.Pending != nil {
		return progress, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), confirmTimeout)
	defer cancel()
	responded := svc.collectOffers(ctx, &v, placement.Address.IsServedBy)
	if v.findUnmatched(responded, placement.Address.IsServedBy) != nil {
		progress.SettleSeconds = unconfirmedSettleSeconds
	}
	return progress, nil
}

func (v *view) needsMajority(a placement.Address) bool {
	return a.Kind == placement.ByHook && !v.hasMajority
}

// pending explains why none of peers has taken an address.
func (v *view) pending(a placement.Address, peers []placement.Node) PendingAddress {
	result := func(state, reason string) PendingAddress {
		return PendingAddress{Address: a.String(), State: state, Reason: reason}
	}
	hasSuccessor := slices.ContainsFunc(peers, a.CanMoveTo)
	failed := joinNames(peers, func(p placement.Node) bool {
		claim, _ := p.Claim(a.IP)
		return p.Ready && claim.HookFailed
	})
	switch {
	case v.needsMajority(a):
		return result(StateNoSuccessor, reasonNoMajority)
	case hasSuccessor && a.Kind == placement.ByHook:
		return result(StateHookRunning, "no other node's hook has succeeded yet")
	case hasSuccessor:
		return result(StateMoving, "no other node has taken over yet")
	case failed != "":
		return result(StateHookFailed, "the hook has failed on "+failed+` (see "weir status")`)
	case a.Kind == placement.ByBGP:
		return result(StateNoSuccessor, "no other node is ready and has a BGP session")
	case a.Kind == placement.ByHook && slices.ContainsFunc(peers, func(p placement.Node) bool { return p.Ready && !p.HasMajority }):
		return result(StateNoSuccessor, "the ready nodes reach no majority")
	case slices.ContainsFunc(peers, placement.Node.IsReady):
		return result(StateNoSuccessor, "the ready nodes lack the directive or a usable interface")
	}
	return result(StateNoSuccessor, "no other node is ready")
}
