package handover

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/transport"
)

// rpcOffer takes an offerRequest and returns an offer.
const rpcOffer = "handover"

// standBackInterval is how often a node that stands back probes again. It is shorter than the effect of failover.Service.StandBack.
const standBackInterval = 20 * time.Second

// offerRequest selects the optional parts of an offer.
type offerRequest struct {
	ListsUses bool            `json:"lists_uses,omitempty"`
	Check     []placement.Use `json:"check,omitempty"`    // the upstreams to probe
	IsDrain   bool            `json:"is_drain,omitempty"` // traffic follows, so the results of earlier probes do not count
	// StandBack lists upstreams that the node has failed to reach. It leaves the addresses of the caller to others for that reason.
	StandBack []placement.Use `json:"stand_back,omitempty"`
}

// offer describes the traffic that a node has or can take.
type offer struct {
	Asking    bool              `json:"asking"` // it is about to drain
	Ready     bool              `json:"ready"`
	Announces bool              `json:"announces"` // by BGP
	Claims    []byte            `json:"claims"`    // see placement.EncodeClaims
	Details   placement.Details `json:"details"`
}

func (svc *Service) handleOffer(ctx context.Context, body string) (any, error) {
	var request offerRequest
	if err := json.Unmarshal([]byte(cmp.Or(body, "null")), &request); err != nil {
		return nil, err
	}
	if len(request.StandBack) > 0 {
		svc.standBack(transport.CallerID(ctx), request.StandBack)
	}
	return svc.ownOffer(ctx, request), nil
}

func (svc *Service) ownOffer(ctx context.Context, request offerRequest) offer {
	var o offer
	details := &o.Details
	if request.ListsUses {
		details.Uses = svc.failover.Reach().InUse()
	}
	if request.IsDrain {
		svc.failover.Reach().ForgetChecks()
	}
	if len(request.Check) > 0 {
		details.Findings = svc.failover.Reach().Check(ctx, request.Check)
	}
	// Asking is read before the decision, because a node stops asking after it has begun to drain.
	o.Asking = svc.isAsking.Load()
	view := svc.failover.View()
	routing := svc.failover.BGP()
	o.Ready = view.Decision.IsReady() && view.Self.Ready
	o.Announces = o.Ready && routing.Announces()
	o.Claims = []byte(placement.EncodeClaims(view.Self.Claims))
	details.NotReadyReason = cmp.Or(view.Decision.Reason, view.Self.NotReadyReason)
	details.Flapping = view.Decision.State == readiness.Flapping
	details.ReturnsAt = view.Decision.ReturnsAt
	details.FailingCheck = view.FailingCheck
	details.IsOutranked = view.IsOutranked
	details.HasMajority = view.HasMajority
	details.HasBGP = routing != nil
	for i, status := range svc.failover.VIPStatus() {
		conf := &svc.cluster.Config().Addresses[i]
		details.VirtualIPs = append(details.VirtualIPs, placement.VirtualIPDetails{
			Addr:          conf.Addr(),
			Cloud:         conf.Cloud,
			HasHook:       status.HasHook,
			HasGateway:    status.HasGateway,
			Problem:       status.Problem,
			HookProblem:   status.HookProblem,
			AcquireReason: status.AcquireReason,
			HoldsSince:    status.HoldsSince,
		})
	}
	return o
}

// standBack makes this node the last choice for virtual IPs, until it reaches the upstreams or the draining node is ready again.
// Otherwise the addresses would move here after the drain, to even out their spread.
func (svc *Service) standBack(drainingID string, missed []placement.Use) {
	svc.failover.StandBack()
	request := &standBackRequest{drainingID: drainingID, missed: missed}
	svc.standsBack.Store(request)
	svc.env.Log.Logf(errorlog.Warn, 0, "cluster: this node has not reached upstream %s; it leaves the virtual IPs of a draining node to others",
		missed[0].Upstream)
	ctx := svc.cluster.Context()
	svc.cluster.Go("stand back", func() {
		for tick.Sleep(ctx, standBackInterval) && svc.standsBack.Load() == request && svc.stillApplies(ctx, request) {
			svc.failover.StandBack()
		}
	})
}

type standBackRequest struct {
	drainingID string
	missed     []placement.Use
}

// stillApplies reports whether the reason for r persists. It drops the upstreams that have become reachable, so none is probed again.
func (svc *Service) stillApplies(ctx context.Context, r *standBackRequest) bool {
	if m, _ := svc.cluster.Member(r.drainingID); m.Alive && m.Ready {
		return false
	}
	findings := svc.failover.Reach().Check(ctx, r.missed)
	r.missed = usesOf(r.missed, findings)
	return len(r.missed) > 0
}
