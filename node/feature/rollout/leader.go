package rollout

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/transport"
)

const (
	pollInterval = 100 * time.Millisecond // time between two evaluations of a rollout in progress
	// reportLongPollTimeout is how long a node may delay its response to the leader's rollout status request while it
	// finishes the current phase (long polling). The leader thus learns at once that a phase is complete, without
	// frequent polling.
	reportLongPollTimeout = 400 * time.Millisecond
	reportTimeout         = reportLongPollTimeout + 600*time.Millisecond
	writeTimeout          = 5 * time.Second
)

// runLeaderLoop advances rollouts and deletes unused chunks whenever this node is the leader. It has no timer between rollouts.
func (s *Service) runLeaderLoop(ctx context.Context) {
	var step string // identifies the current rollout, phase and canary; stepStart is when this leader first saw them
	var stepStart time.Time
	var cleanedRevision, settledRevision uint64
	for ctx.Err() == nil {
		changed := s.Store.Changed()
		var poll <-chan time.Time
		c, err := readCatalog(s.Store)
		if err == nil && c.revision != settledRevision && s.Store.IsRaftLeader() {
			settledRevision = c.revision
			_ = settleSecrets(ctx, s.Store, c) // after a failure the rollout still decides, and the next revision repeats this
		}
		switch {
		case err != nil: // ignore the read error here; runReconcileLoop reports it
			err = nil
		case c.runningRollout() == nil:
			if c.revision != cleanedRevision && s.Store.IsRaftLeader() {
				cleanedRevision = c.revision
				err = deleteUnusedChunks(ctx, s.Store, c)
			}
		case !s.Store.IsRaftLeader():
			step = ""
			poll = time.After(pollInterval)
		default:
			if r := c.runningRollout(); step != r.ID+string(r.Phase)+r.CanaryID {
				step = r.ID + string(r.Phase) + r.CanaryID
				stepStart = time.Now()
			}
			err = s.commitNextPhaseIfDue(ctx, c, time.Since(stepStart))
			poll = time.After(pollInterval)
		}
		if err != nil && !errors.Is(err, store.ErrConflict) && ctx.Err() == nil {
			s.Log.Logf(errorlog.Warn, 0, "shared configuration: cannot update the replicated state: %v", err)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-poll:
		}
	}
}

// commitNextPhaseIfDue commits the next phase of the rollout in progress, if it is due.
func (s *Service) commitNextPhaseIfDue(ctx context.Context, c *versionCatalog, elapsed time.Duration) error {
	r := c.runningRollout()
	// Do not poll the nodes yet: most uploads finish within pollInterval, and a poll would delay the next phase.
	if r.Phase == StoringFiles && elapsed < pollInterval {
		return nil
	}
	nodes := s.collectNodeReports(ctx, c.revision)
	next := decideNextPhase(*r, nodes, elapsed)
	if (next.Phase == r.Phase && next.CanaryID == r.CanaryID) || ctx.Err() != nil {
		return nil
	}
	beginsRollback := next.Phase == RollingBack && r.Phase != RollingBack
	c.advanceRollout(next)
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	err := c.commit(ctx, s.Store)
	if err == nil && beginsRollback {
		s.auditAutomaticRollback(&next)
	}
	return err
}

// collectNodeReports returns the nodes, sorted by name, with the rollout status of each one that has acted on the given
// revision of the version catalog.
func (s *Service) collectNodeReports(ctx context.Context, revision uint64) (nodes []observedNode) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	for _, m := range s.Cluster.Members() {
		nodes = append(nodes, observedNode{id: m.ID, name: m.Name, alive: m.Alive, capabilities: m.Capabilities})
	}
	responses := transport.QueryAll(nodes, func(n observedNode) (*nodeReport, error) {
		if !n.alive {
			return nil, errors.New("the node is unreachable")
		}
		return s.requestReport(ctx, n.id, revision)
	})
	for i, response := range responses {
		if response.Err == nil && response.Value.Revision >= revision {
			nodes[i].report = response.Value
		}
	}
	slices.SortFunc(nodes, func(a, b observedNode) int { return cmp.Compare(a.name, b.name) })
	return nodes
}
