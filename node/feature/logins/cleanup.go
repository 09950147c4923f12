package logins

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/oidc"
)

const (
	// commitGracePeriod is how long the node that received a logout has to commit it, before every node that knows of it tries.
	commitGracePeriod   = 500 * time.Millisecond
	logoutRetryInterval = 250 * time.Millisecond
	// logoutRetention is how long a logout is remembered without its session, which a lagging node may still receive.
	logoutRetention = time.Minute
	expiryInterval  = 10 * time.Second
)

// runCleanup commits pending logouts and, on the leader, deletes the sessions that have timed out. It sleeps while there are no
// providers and no sessions.
func (s *Service) runCleanup(ctx context.Context) {
	nextExpiry := time.Now().Add(expiryInterval)
	for ctx.Err() == nil {
		hasPending := s.settleLogouts(ctx)
		if time.Now().After(nextExpiry) {
			nextExpiry = time.Now().Add(expiryInterval)
			if s.opts.Store.IsRaftLeader() {
				_ = s.deleteSessions(ctx, s.index.expired(time.Now())) // the next round tries again
			}
		}
		if hasPending {
			tick.Sleep(ctx, logoutRetryInterval)
			continue
		}
		var nextRound <-chan time.Time
		if len(s.opts.OIDC.Status()) > 0 || len(s.logouts.all()) > 0 || s.opts.Store.Count(oidc.KeyPrefix) > 0 {
			nextRound = tick.Next(expiryInterval)
		}
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-nextRound:
		}
	}
}

// settleLogouts saves and commits the logouts whose documents remain, and forgets old ones. It reports whether any may need that again.
func (s *Service) settleLogouts(ctx context.Context) (hasPending bool) {
	isObsolete := func(key string, l logout) bool {
		return time.Since(l.at) > logoutRetention && s.opts.Store.Revision(key) == 0
	}
	var remaining, uncommitted []string
	hasObsolete := false
	for key, l := range s.logouts.all() {
		hasObsolete = hasObsolete || isObsolete(key, l)
		switch {
		case s.opts.Store.Revision(key) == 0:
		case time.Since(l.at) < commitGracePeriod:
			hasPending = true
		case l.isCommitted:
			remaining = append(remaining, key)
		default:
			uncommitted = append(uncommitted, key)
		}
	}
	if hasObsolete {
		s.logouts.change(func(m map[string]logout) { maps.DeleteFunc(m, isObsolete) })
	}
	s.saveLogouts(slices.Concat(remaining, uncommitted))
	if len(uncommitted) > 0 {
		_ = s.commitLogouts(ctx, uncommitted) // Problems reports a lasting failure
	}
	return hasPending || len(uncommitted) > 0
}
