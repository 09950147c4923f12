package node

import (
	"context"
	"fmt"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/history"
)

// This file connects package rollout, which distributes the shared configuration, to the node. sharedsource.go loads it,
// and validate.go tests it.

// reportActivationToRollouts tells the rollout service which version of the shared configuration is active, if any.
func (n *Node) reportActivationToRollouts(cfg *config.Config) {
	if n.rollouts != nil {
		version, _ := n.sourceVersion.(rollout.TargetVersion) // zero with another source
		n.rollouts.RecordActivation(cfg.Shared, version)
	}
}

// rolloutHost lets the rollout service validate and activate shared configuration versions on this node. It implements
// rollout.Host.
type rolloutHost struct{ *Node }

func (h rolloutHost) Activate(ctx context.Context) error { return h.reloadFromSource(ctx) }

func (h rolloutHost) Traffic() outcome.Traffic { return h.dataPlane().Outcomes() }

func (h rolloutHost) LocationOutcomes() outcome.LocationSource {
	return h.dataPlane().LocationOutcomes()
}

func (h rolloutHost) InFlight(kind outcome.TrafficKind) int { return h.dataPlane().InFlight(kind) }

func (h rolloutHost) Ingress() rollout.Ingress {
	ingress := rollout.Ingress{ListenAddresses: h.dataPlane().ListenAddresses()}
	for _, n := range h.admin.Env.Nodes() {
		if n.Self {
			ingress.VirtualIPs = n.VirtualIPs
		}
	}
	return ingress
}

func (h rolloutHost) IsDraining() bool { return h.dataPlane().Readiness() == lb.Draining }

func (h rolloutHost) IsReady() bool { return h.dataPlane().Readiness() == lb.Ready }

func (h rolloutHost) RecordEvent(rolloutID string, phase rollout.Phase, text string, isWarning bool) {
	e := history.Event{Kind: history.ReloadEvent, Object: fmt.Sprintf("rollout %.8s", rolloutID), State: string(phase), Text: text}
	if isWarning {
		e.Severity = string(admin.Warning)
	}
	h.admin.Monitor.RecordEvent(e)
}
