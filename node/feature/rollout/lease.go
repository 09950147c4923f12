package rollout

import "time"

// leaseDuration is how long a node runs an undecided version without a request from the leader. It outlasts an election.
const leaseDuration = 5 * time.Second

// lease limits how long a node runs a new version that is not current yet. The leader renews it by asking for the node's report.
// If those requests stop, the node is cut off or the cluster cannot decide, and the cluster has probably rolled back. If it has
// activated the version instead, the node follows once it learns of that.
type lease struct {
	phase   rolloutPhase
	renewed time.Time
	expired bool
}

func (l *lease) hasExpiredIn(r *storedRollout) bool {
	return l.expired && l.phase == rolloutPhase{r.ID, r.Phase}
}

// renewLeaseLocked handles a request for this node's report on the given revision of the catalog. c has a rollout in progress.
func (a *localRolloutState) renewLeaseLocked(c *versionCatalog, revision uint64) {
	r := c.runningRollout()
	// A status query asks for revision 0. A later revision than c's holds a decision that this node has missed.
	isFromLeader := revision == c.revision
	watchHasEnded := r.Phase == WatchingCanary && a.canaryObservation.rolloutID == r.ID && a.canaryObservation.summary != ""
	if isFromLeader && !watchHasEnded {
		a.lease = lease{phase: rolloutPhase{r.ID, r.Phase}, renewed: time.Now()}
	}
}

// checkLease starts the lease when a phase begins, and notes when it has expired. A rollback has no lease, because the version
// that it replaces is not the safer one.
func (s *Service) checkLease(c *versionCatalog) {
	r := c.runningRollout()
	if r == nil || r.Rollback || c.targetVersion(s.Cluster.SelfID()) != &r.Candidate {
		return
	}
	local := &s.localState
	local.mu.Lock()
	defer local.mu.Unlock()
	if phase := (rolloutPhase{r.ID, r.Phase}); local.lease.phase != phase {
		local.lease = lease{phase: phase, renewed: time.Now()}
	}
	local.lease.expired = time.Since(local.lease.renewed) > leaseDuration
	watch := &local.canaryObservation
	if local.lease.expired && r.Phase == WatchingCanary && watch.rolloutID == r.ID && watch.failureReason == "" {
		watch.failureReason = "the version was reverted because the leader did not respond for " + leaseDuration.String()
	}
}
