package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/transport"
)

// This file connects package rollout, which distributes the shared configuration, to the node. sharedsource.go loads it.

// newRolloutService creates the service of the shared configuration on a clustered node. The cluster must not be open yet.
func (n *Node) newRolloutService() {
	if n.cluster.Config() == nil {
		return
	}
	n.rollouts = rollout.New(rollout.Options{
		Store: n.cluster.Store(), Host: rolloutHost{n}, Cluster: rolloutCluster{n.admin, n.cluster}, Log: n.logger.errorLogger(), Tasks: n.tasks,
	})
	n.cluster.HandleJSON(rollout.ReportRPC, n.rollouts.HandleReportRPC)
	n.syncer.SharedConfigWaiter = n.rollouts
	n.admin.AddProblemSource(n.rollouts.Problems)
	n.dataPlane().api.SetRolloutService(n.rollouts)
}

// runRollouts runs the rollout service for the shared configuration until the cluster is closed.
func (n *Node) runRollouts() {
	if n.rollouts != nil {
		ctx := n.cluster.Context()
		n.cluster.Go("configuration rollout", func() { n.rollouts.Run(ctx) })
	}
}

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

func (h rolloutHost) Validate(ctx context.Context, b *bundle.Bundle) (warnings []string, err error) {
	cfg, err := h.testCandidate(ctx, func(local *config.Config) (*config.Config, error) {
		if local.Shared == nil { // a reload has just removed the shared_config block
			return local, nil
		}
		return config.LoadSharedConfig(local, b)
	})
	if err != nil {
		return nil, err
	}
	for _, d := range cfg.Diagnostics() {
		if note, ok := d.(config.Note); !ok || note.State != config.Ignored {
			warnings = append(warnings, fmt.Sprint(d))
		}
	}
	return warnings, nil
}

func (h rolloutHost) Traffic() (t rollout.RequestCounts) {
	for key, counts := range h.dataPlane().Stats() {
		if key.Kind != stats.Total { // Stats yields the Total series first, so stop at the first series of another kind
			break
		}
		t.Requests += counts.Requests()
		t.Errors += counts.Errors()
	}
	return t
}

func (h rolloutHost) IsReady() bool { return h.dataPlane().Readiness() == lb.Ready }

func (h rolloutHost) RecordEvent(rolloutID string, phase rollout.Phase, text string, isWarning bool) {
	e := history.Event{Kind: history.ReloadEvent, Object: fmt.Sprintf("rollout %.8s", rolloutID), State: string(phase), Text: text}
	if isWarning {
		e.Severity = string(admin.Warning)
	}
	h.admin.RecordEvent(e)
}

// rolloutCluster implements rollout.Cluster.
type rolloutCluster struct {
	*admin.Service
	cluster *cluster.Cluster
}

func (c rolloutCluster) SelfID() string   { return string(c.cluster.SelfID()) }
func (c rolloutCluster) SelfName() string { return c.cluster.Config().Node }

// unreachableNodeGracePeriod is how long a rollout waits for a node that gossip has declared unreachable. A node that is merely
// slow, perhaps from loading the version, must neither be left out of the validation nor cause a rollback.
const unreachableNodeGracePeriod = 3 * time.Second

func (c rolloutCluster) Members() (list []rollout.Member) {
	for _, m := range c.KnownNodes() {
		inGracePeriod := !m.Stopped && time.Since(m.Since) < unreachableNodeGracePeriod
		list = append(list, rollout.Member{ID: m.ID, Name: m.DisplayName(), Alive: m.Alive || inGracePeriod})
	}
	return list
}

func (c rolloutCluster) Call(ctx context.Context, nodeID, request string, response any) error {
	text, err := c.cluster.Call(ctx, nodeID, rollout.ReportRPC, []byte(request))
	if err == nil {
		return cluster.DecodeResponse(text, response)
	}
	if failed, ok := errors.AsType[*transport.CallError](err); ok && failed.HandlerNotRun && errors.As(err, new(*transport.HandlerError)) {
		return rollout.ErrUnsupported
	}
	return err
}
