package migration

import (
	"context"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
)

// In 0.1.0, servers that were added, changed or removed at runtime counted only while their upstream had a "zone". Later releases need
// none, so an upgrade would put those changes into effect. A node that comes from 0.1.0 therefore resets them, in a change that the history
// lists and that can be undone. It ignores them until the reset is committed.

const (
	minRetryDelay = 200 * time.Millisecond
	maxRetryDelay = 10 * time.Second
)

func (s *Service) upstreamsWithoutZone() (keys []config.UpstreamKey) {
	for _, u := range s.balancer.UpstreamConfigs() {
		if u.Zone == "" {
			keys = append(keys, u.Key())
		}
	}
	return keys
}

// suspendInheritedEdits keeps the edits out of the balancer while their reset is due.
func (s *Service) suspendInheritedEdits() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var keys []config.UpstreamKey
	if s.outcome.InheritedIndex != 0 {
		keys = s.upstreamsWithoutZone()
	}
	if !slices.Equal(keys, s.suspended) {
		s.suspended = keys
		s.syncer.SuspendServerEdits(keys)
	}
}

// resetInheritedEdits repeats the reset until it is committed.
func (s *Service) resetInheritedEdits(ctx context.Context) {
	last := s.currentOutcome().InheritedIndex
	if last == 0 {
		return
	}
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for failures := 1; s.resetEditsUpTo(ctx, last) != nil; failures++ {
		if !tick.Sleep(ctx, backoff.Delay(failures)) {
			return
		}
	}
	s.update(func(o *outcome) { o.InheritedIndex = 0 })
	s.suspendInheritedEdits()
}

// resetEditsUpTo resets the edits of upstreams without a zone that were made up to a log index.
func (s *Service) resetEditsUpTo(ctx context.Context, last uint64) error {
	if err := s.writer.Sync(ctx); err != nil {
		return err
	}
	for _, key := range s.upstreamsWithoutZone() {
		edits, _ := s.cluster.State().Upstream(key)
		ids := slices.DeleteFunc(edits.ChangedServerIDs(), func(id state.ServerID) bool { return !isEditedUpTo(&edits, id, last) })
		for batch := range slices.Chunk(ids, state.MaxServersPerChange) {
			command := state.Command{
				Change: resetChange(key, &edits, batch),
				Note:   state.Note{Action: "reset", Reason: `inactive in weir 0.1.0, because the upstream has no "zone"`},
			}
			options := admin.WriteOptions{RequestID: admin.NewRequestID(), Actor: "upgrade", LeaderWaitTimeout: -1}
			result, err := s.writer.Propose(ctx, options, command)
			if err != nil {
				return err
			}
			s.env.Log.Logf(errorlog.Warn, 0, `reset the runtime changes of upstream %q, which were inactive in weir 0.1.0 because it has no "zone"; `+
				`"weir upstream undo %d" applies them`, key, result.Index)
			if err := s.writer.AwaitApplied(ctx, result.Index); err != nil {
				return err
			}
		}
	}
	return nil
}

// isEditedUpTo reports whether a server was added, changed or removed, and not since a log index.
func isEditedUpTo(edits *state.UpstreamEdits, id state.ServerID, last uint64) bool {
	added, _ := edits.Added.Get(id)
	changed, _ := edits.Edited.Get(id)
	removed, _ := edits.Removed.Get(id)
	index := max(added.Modified, changed.Modified, removed.Modified)
	return index != 0 && index <= last
}

// resetChange returns the change that resets servers, but keeps their admin states: those never needed a zone.
func resetChange(key config.UpstreamKey, edits *state.UpstreamEdits, ids []state.ServerID) *state.Batch {
	var steps state.Batch
	for _, id := range ids {
		target := state.Target{Upstream: key, ID: id}
		steps = append(steps, edits.ChangesToClearOverrides(target)...)
		if kept, ok := edits.AdminStates.Get(id); ok {
			steps = append(steps, &state.SetAdminState{Target: target, State: kept.State, Reason: kept.Reason})
		}
	}
	return &steps
}
