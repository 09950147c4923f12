package reach

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/capability"
)

const (
	probeInterval        = time.Second
	probeIntervalPerNode = 50 * time.Millisecond // limits the probes of a large cluster
	relapseInterval      = 2 * time.Second
	disregardedInterval  = time.Minute
	maxConcurrentProbes  = 16
	// confirmationMargin is how much longer than the settle time a node repeats a success that another one has asked for. A server that
	// fails for all nodes may have answered it once.
	confirmationMargin = 2 * time.Second

	sweepValidity     = 10 * time.Second
	maxSweptUpstreams = 64
	// returnSweepLead lets a sweep end before traffic returns to the node.
	returnSweepLead = 4 * time.Second
)

func (t *Tracker) sharedProbeInterval() time.Duration {
	return max(probeInterval, probeIntervalPerNode*time.Duration(t.cluster.NumAliveNodes()))
}

// intervalOf returns the time between the probes of an upstream, or 0 if it needs none now.
func (t *Tracker) intervalOf(s *state) time.Duration {
	confirmedAt := latest(s.askedAt, s.changedAt).Add(t.failover.GiveUpTrafficDelay() + confirmationMargin)
	isConfirmed := s.result.outcome == probeReached && s.result.startedAt.After(confirmedAt)
	switch {
	case s.isSuspected() && !s.reachedElsewhereSince.IsZero():
		return probeInterval
	case s.isSuspected(), s.isAsked() && !isConfirmed:
		return t.sharedProbeInterval()
	case s.mayRelapse():
		return relapseInterval
	case s.isDisregarded():
		return disregardedInterval
	}
	return 0
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// startProbes starts the probes that are due, and forgets the upstreams that need none. It reports whether results are expected soon.
func (t *Tracker) startProbes(ctx context.Context) (isProbing bool) {
	oldestFirst := slices.SortedFunc(maps.Values(t.states), func(a, b *state) int { return a.result.startedAt.Compare(b.result.startedAt) })
	for _, s := range oldestFirst {
		interval := t.intervalOf(s)
		isDue := interval > 0 && time.Since(s.result.startedAt) >= interval
		switch u := t.balancer.Upstream(s.key); {
		case s.isProbing:
		case u == nil, t.isOff(s.key), interval == 0 && !s.isAsked():
			delete(t.states, s.key)
			continue
		case isDue && t.numProbing < maxConcurrentProbes:
			s.isProbing = true
			t.numProbing++
			previous := s.result
			t.cluster.Go("upstream probe", func() { t.finishProbe(ctx, u, s, t.probeUpstream(ctx, u, previous)) })
		}
		isProbing = isProbing || (interval > 0 && interval < disregardedInterval)
	}
	return isProbing || t.sweep.isRunning
}

// finishProbe records the result of a probe. It locks t.mu.
func (t *Tracker) finishProbe(ctx context.Context, u *upstream.Upstream, s *state, r probeResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s.isProbing = false
	t.numProbing--
	if ctx.Err() != nil {
		return
	}
	t.noteResult(s.key, r)
	connects := r.outcome == probeReached || r.outcome == probeUnhealthy
	if connects && s.result.outcome == probeUnreachable && s.recoveringSince.IsZero() {
		t.balancer.RecheckHealth(s.key)
	}
	isWithdrawn := t.failover.Readiness().Decision().Withdrawn
	wasOwnFault := s.result.hasFailed() && (!s.reachedElsewhereSince.IsZero() || isWithdrawn || t.wasYielded())
	if r.outcome == probeUnreachable && wasOwnFault {
		u.SuspendSharedLoad()
	}
	if r.timedOut && hasRequestsInFlight(u) { // they may time out after the repair, which only a probe can show
		s.suspectedAt = time.Now()
	}
	if r.outcome == probeReached && (wasOwnFault || s.result.timedOut) {
		// Clients would get errors, or lose their sticky servers, if they returned before the servers are in use again.
		u.ForgetFailures()
		s.recoveringSince = cmp.Or(s.recoveringSince, r.startedAt)
		if isWithdrawn && r.hasUnhealthyPeers && time.Since(s.recoveringSince) < healthCheckSkew {
			s.result.startedAt = r.startedAt
			return
		}
	}
	s.setResult(r)
}

// wasYielded reports whether this node has lost an upstream that counts while it could not compare itself by gossip, and holds no address.
func (t *Tracker) wasYielded() bool {
	return t.failover.Readiness().Decision().Loss.Yields && len(t.failover.HeldVIPs()) == 0
}

func (t *Tracker) noteResult(key config.UpstreamKey, r probeResult) {
	if r.reachesAny() {
		t.sweep.reachedNone = false
		t.markReached(key)
	}
}

func hasRequestsInFlight(u *upstream.Upstream) bool { return u.Pool().Totals().InFlight > 0 }

// sweepState describes the probes of the upstreams that are not tracked.
type sweepState struct {
	isRunning bool
	startedAt time.Time // of the last one that has ended
	endedAt   time.Time

	reachedNone           bool // no probe has succeeded during or since the last one
	hasUnexplainedFailure bool // an upstream has failed, and it is not known whether clients use it

	isForRival   bool      // another machine has lost what clients use, and cannot gossip
	isForHandoff bool      // traffic is about to move to this node, although no upstream has failed elsewhere
	wantedAt     time.Time // when either began
}

// answersRival reports whether the upstreams have been probed since another machine has signaled its loss.
func (s *sweepState) answersRival() bool { return s.isForRival && !s.startedAt.Before(s.wantedAt) }

func (t *Tracker) needsSweep(s *state) bool { return s.changedAt.Sub(t.sweep.endedAt) > sweepValidity }

// sweepIfNeeded starts a sweep if traffic may move to or from this node.
func (t *Tracker) sweepIfNeeded(ctx context.Context) {
	sweep := &t.sweep
	isForRival := t.failover.Readiness().Facts().Addresses.RivalYields
	isForHandoff := (t.returnsSoon() || t.isOtherNodeImpaired()) && !t.mayNeedHook()
	if (isForRival && !sweep.isForRival) || (isForHandoff && !sweep.isForHandoff) {
		sweep.wantedAt = time.Now()
	}
	sweep.isForRival = isForRival
	sweep.isForHandoff = isForHandoff
	isNeeded := sweep.startedAt.Before(sweep.wantedAt) || sweep.startedAt.Before(t.entry.beganAt)
	for _, s := range t.states {
		mayTake := s.isAsked() && s.result.reachesAny()
		mayLeave := s.result.hasFailed() && (!s.reachedElsewhereSince.IsZero() || t.failover.MayHaveUnreachableRival())
		isStale := t.needsSweep(s) || (mayLeave && sweep.startedAt.Before(s.changedAt) && !s.isMissed() && s.isRequested())
		isNeeded = isNeeded || ((mayTake || mayLeave) && isStale)
	}
	if isNeeded && !sweep.isRunning {
		t.startSweep(ctx)
	}
}

// returnsSoon reports whether this node's wait after a failure is about to end.
func (t *Tracker) returnsSoon() bool {
	at := t.failover.Readiness().Decision().ReturnsAt
	return !at.IsZero() && time.Until(at) < returnSweepLead
}

// mayNeedHook reports whether an upstream may work only after the hook of an address has run, so that a failure would prove nothing.
func (t *Tracker) mayNeedHook() bool {
	return slices.ContainsFunc(t.cluster.Config().Addresses, func(v config.VirtualIP) bool {
		return v.Run != "" && !v.Cloud && !slices.Contains(t.failover.HeldVIPs(), v.Addr().String())
	})
}

// isOtherNodeImpaired reports whether a node that does not follow the cluster's decisions still has clients, which this one might get.
func (t *Tracker) isOtherNodeImpaired() bool {
	for _, m := range t.cluster.Members() {
		if !m.Alive || m.ID == string(t.cluster.SelfID()) {
			continue
		}
		isImpaired := capability.Set(m.Impairments)&capability.Current != 0
		if isImpaired && m.Ready && t.usage().byNode[m.ID].Served >= negligible {
			return t.cluster.SelfCapabilities().Has(capability.Current)
		}
	}
	return false
}

// startSweep probes the most used upstreams that are not tracked.
func (t *Tracker) startSweep(ctx context.Context) {
	t.sweep.isRunning = true
	list := slices.DeleteFunc(t.balancer.AllUpstreams(), func(u *upstream.Upstream) bool { return t.states[u.Key()] != nil || t.isOff(u.Key()) })
	weights := map[*upstream.Upstream]float64{}
	for _, u := range list {
		weights[u] = t.standingOf(u.Key()).weight()
	}
	slices.SortFunc(list, func(a, b *upstream.Upstream) int { return cmp.Compare(weights[b], weights[a]) })
	list = list[:min(len(list), maxSweptUpstreams)]
	startedAt := time.Now()
	t.cluster.Go("upstream probe", func() { t.finishSweep(ctx, list, t.probeAll(ctx, list), startedAt) })
}

// probeAll probes upstreams at once. It does not need t.mu.
func (t *Tracker) probeAll(ctx context.Context, list []*upstream.Upstream) []probeResult {
	results := make([]probeResult, len(list))
	var probes task.Group
	for i, u := range list {
		probes.Go(func() { results[i] = t.probeUpstream(ctx, u, probeResult{}) })
	}
	probes.Wait()
	return results
}

// finishSweep tracks the upstreams that have failed and that clients may use. It locks t.mu.
func (t *Tracker) finishSweep(ctx context.Context, list []*upstream.Upstream, results []probeResult, startedAt time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	sweep := &t.sweep
	sweep.isRunning = false
	if ctx.Err() != nil {
		return
	}
	sweep.startedAt = startedAt
	sweep.endedAt = time.Now()
	sweep.reachedNone = !slices.ContainsFunc(slices.Collect(maps.Values(t.states)), func(s *state) bool { return s.result.reachesAny() })
	sweep.hasUnexplainedFailure = false
	lacksUsage := t.lacksUsage()
	knowsUse := slices.ContainsFunc(slices.Collect(maps.Values(t.index().keysByHash)), func(key config.UpstreamKey) bool { return t.isInUse(key) })
	for i, r := range results {
		key := list[i].Key()
		t.noteResult(key, r)
		switch {
		case r.outcome == probeReached:
		case r.hasFailed() && (lacksUsage || t.isInUse(key)):
			s := t.track(key)
			s.suspectedAt = sweep.endedAt
			s.setResult(r)
		case !knowsUse, r.needsAddress && t.isInUse(key):
			sweep.hasUnexplainedFailure = true
		}
	}
}
