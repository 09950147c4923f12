package rollout

import (
	"cmp"
	"context"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/store"
)

const (
	// concurrentRollbackWindow is how long after its end a rollback also answers other requests that name no version. Their
	// senders saw the same bad version, and do not mean the one before the good version.
	concurrentRollbackWindow = 10 * time.Second
	maxJoinedIDs             = 32
)

// Rollback activates a stored version without a canary phase, or aborts the rollout in progress. If another rollback already
// does what req asks for, Rollback returns that one.
func (s *Service) Rollback(ctx context.Context, w admin.WriteOptions, req RollbackRequest) (Result, error) {
	r := s.newRollout(w, Validating)
	r.Rollback = true
	r.Version = req.Version
	r.Force = req.Force
	c, err := s.updateCatalogIdempotently(ctx, r.ID, func(c *versionCatalog) error { return s.planRollback(c, r, req.IfVersion) })
	if err != nil {
		return Result{}, err
	}
	var b *bundle.Bundle
	if started := c.rollout(r.ID); started != nil && started.Rollback {
		b, _ = readBundle(s.Store, &started.Candidate) // ignore the error: each node reports an unreadable version itself
	}
	return s.resultWithDiff(ctx, c, r.ID, b), nil
}

// planRollback changes c so that rollback r begins, aborts the rollout in progress, or joins an earlier rollback.
func (s *Service) planRollback(c *versionCatalog, r storedRollout, ifVersion *int) error {
	if err := c.requireCurrent(ifVersion); err != nil {
		return err
	}
	if earlier := c.latestRollout(); earlier != nil && ifVersion == nil && s.isSameRollback(earlier, &r) {
		earlier.JoinedIDs = append(earlier.JoinedIDs[max(0, len(earlier.JoinedIDs)-maxJoinedIDs+1):], r.ID)
		return nil
	}
	running := c.runningRollout()
	if running != nil && !running.DryRun {
		if running.Rollback || r.Version != 0 || ifVersion != nil {
			return errRolloutRunning(running)
		}
		running.AbortID = r.ID
		if running.Phase != RollingBack {
			c.advanceRollout(running.fail(abortedBy(r.Actor)))
		}
		return nil
	}
	if current := c.version(c.Current); current != nil {
		if r.Version == 0 && current.Secret != "" {
			return c.errRollbackOfSecret(current)
		}
		r.Version = cmp.Or(r.Version, current.Previous)
	}
	if r.Version == 0 {
		return admin.Errorf(admin.Conflict, "there is no earlier version to roll back to")
	}
	v, err := c.findVersion(r.Version)
	if err != nil {
		return err
	}
	if v.Number == c.Current {
		return store.ErrUnchanged
	}
	r.Candidate = *v
	r.Note = c.describeKeptSecrets(v.Number)
	if running != nil {
		c.advanceRollout(running.fail("the dry run gave way to a rollback by " + r.Actor))
	}
	c.beginRollout(r)
	return nil
}

// isSameRollback reports whether the earlier rollout already does what the new rollback r asks for.
func (s *Service) isSameRollback(earlier, r *storedRollout) bool {
	wasAborted := earlier.AbortID != ""
	switch {
	case !earlier.Phase.IsFinal() && r.Version != 0:
		return earlier.Rollback && earlier.Version == r.Version
	case !earlier.Phase.IsFinal():
		return earlier.Rollback || wasAborted
	case r.Version != 0 || time.Since(earlier.Ended).Abs() > concurrentRollbackWindow:
		return false
	}
	succeeded := wasAborted || (earlier.Rollback && earlier.Phase == Done)
	return succeeded && !s.hasSeenResult(r.Actor, earlier)
}

// hasSeenResult reports whether actor has asked for a rollback and received its result. That actor's next one goes further back.
func (s *Service) hasSeenResult(actor string, r *storedRollout) bool {
	local := &s.localState
	local.mu.Lock()
	defer local.mu.Unlock()
	isRequester := (r.Rollback && r.Actor == actor) || r.Failure == abortedBy(actor)
	return isRequester && local.reportedRolloutID == r.ID
}

func abortedBy(actor string) string { return "aborted by " + actor }
