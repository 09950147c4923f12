package statesync

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/cluster"
)

// An idle node believes that all servers are up, so nodes compare only what they have probed. Nothing is probed without a suspicion:
//
//  1. A node whose requests get no response, or whose health checks all fail, probes the upstream and publishes a failure.
//  2. The other nodes probe that upstream for as long as the failure is published.
//  3. One that reaches it first probes its other upstreams (a sweep), and then publishes its success together with its own failures.
//
// The results travel by gossip, which still works on a node without descriptors or with a blocked TCP port.

const (
	// suspicionDelay is how long requests must have had no response before their upstream is probed.
	suspicionDelay = time.Second
	// failureRetention is how long a failure matters after the last request, or after another node last reached the upstream.
	failureRetention = 30 * time.Second
	// relapseWindow is how long a node keeps probing an upstream that it has missed. Without clients, it would not notice that it flaps.
	relapseWindow = time.Minute
	// healthCheckSkew is how much later than elsewhere a server's recovery may show in this node's health checks.
	healthCheckSkew = 10 * time.Second

	probeInterval        = time.Second
	probeIntervalPerNode = 50 * time.Millisecond // limits the probes of a large cluster
	maxConcurrentProbes  = 16

	sweepValidity     = 10 * time.Second
	maxSweptUpstreams = 64
)

// reachState is what this node knows about an upstream that it probes.
type reachState struct {
	key       config.UpstreamKey
	hash      upstreamHash
	result    probeResult
	changedAt time.Time // when the outcome last changed
	isProbing bool
	isAsked   bool // another node has published a failure

	requestedAt time.Time // when a request last got no response
	suspectedAt time.Time // when this node last had a reason of its own to probe
	regainedAt  time.Time // when it last reached the upstream after it had missed it

	// These fields are zero unless the result has failed.
	reachedElsewhereSince time.Time // zero while no other node reaches the upstream
	missedAt              time.Time // when that had last been so for long enough to rule out a shared fault
	recoveringSince       time.Time // since when probes succeed, while some servers have yet to pass their health checks
}

func (s *reachState) isMissed() bool    { return time.Since(s.missedAt) < failureRetention }
func (s *reachState) isSuspected() bool { return time.Since(s.suspectedAt) < failureRetention }
func (s *reachState) mayRelapse() bool  { return time.Since(s.regainedAt) < relapseWindow }

func (s *reachState) needsProbes() bool { return s.isAsked || s.isSuspected() || s.mayRelapse() }

// reachTracker finds out which upstreams this node reaches, and which the other nodes do.
type reachTracker struct {
	balancer *lb.Balancer
	cluster  *cluster.Cluster

	mu         sync.Mutex // guards the fields below; the methods that do not lock it need it
	states     map[config.UpstreamKey]*reachState
	numProbing int
	isSweeping bool
	sweptAt    time.Time

	keysByHash    map[upstreamHash]config.UpstreamKey
	indexedConfig *config.Config
}

func (t *reachTracker) track(key config.UpstreamKey) *reachState {
	if t.states[key] == nil {
		t.states[key] = &reachState{key: key, hash: hashUpstream(key)}
	}
	return t.states[key]
}

// trackSuspects tracks the upstreams that this node has a reason to probe.
func (t *reachTracker) trackSuspects() {
	for _, u := range t.balancer.TakeUnansweredUpstreams(suspicionDelay) {
		s := t.track(u.Key())
		s.requestedAt = time.Now()
		s.suspectedAt = s.requestedAt
	}
	if t.cluster.Config() == nil {
		return
	}
	for _, key := range t.balancer.DegradedUpstreams() {
		if u := t.balancer.Upstream(key); u != nil {
			if usable, unhealthy := peersByHealth(u); len(usable) == 0 && slices.ContainsFunc(unhealthy, hasFailedChecks) {
				t.track(key).suspectedAt = time.Now()
			}
		}
	}
}

func hasFailedChecks(p *upstream.Peer) bool {
	return p.StateIgnoringFailures() == upstream.StateUnhealthy
}

func (t *reachTracker) findUpstream(h upstreamHash) (key config.UpstreamKey, found bool) {
	if conf := t.balancer.Config(); conf != t.indexedConfig {
		t.indexedConfig = conf
		t.keysByHash = map[upstreamHash]config.UpstreamKey{}
		for _, u := range t.balancer.AllUpstreams() {
			t.keysByHash[hashUpstream(u.Key())] = u.Key()
		}
	}
	key, found = t.keysByHash[h]
	return key, found
}

// trackFailuresOfOthers tracks the upstreams that other nodes do not reach. It returns the nodes that fail at one that this node reaches.
func (t *reachTracker) trackFailuresOfOthers(records map[string]reachRecord) (reachLess map[string]bool) {
	for _, s := range t.states {
		s.isAsked = false
	}
	if len(records) == 0 {
		t.indexedConfig = nil // do not retain a replaced configuration
		return nil
	}
	reachLess = map[string]bool{}
	for id, record := range records {
		for _, h := range record.failed {
			if key, found := t.findUpstream(h); found {
				s := t.track(key)
				s.isAsked = true
				reachLess[id] = reachLess[id] || s.result.outcome == probeReached
			}
		}
	}
	return reachLess
}

// compareFailures returns the nodes that reach an upstream at which this one keeps failing.
func (t *reachTracker) compareFailures(records map[string]reachRecord) (reachMore map[string]bool) {
	reachedBy := map[upstreamHash][]string{}
	for id, record := range records {
		for _, h := range record.reached {
			reachedBy[h] = append(reachedBy[h], id)
		}
	}
	reachMore = map[string]bool{}
	now := time.Now()
	for _, s := range t.states {
		if !s.result.hasFailed() || len(reachedBy[s.hash]) == 0 {
			s.reachedElsewhereSince = time.Time{}
			continue
		}
		s.suspectedAt = now
		s.reachedElsewhereSince = cmp.Or(s.reachedElsewhereSince, now)
		delay := t.cluster.GiveUpTrafficDelay()
		if s.result.outcome == probeUnhealthy {
			delay = max(delay, healthCheckSkew)
		}
		hasLasted := now.Sub(s.reachedElsewhereSince) >= delay && s.result.startedAt.After(s.reachedElsewhereSince)
		// A timeout is no brief restart of a server, and no shared fault if another node succeeds as soon as it is asked.
		hasRelapsed := s.mayRelapse() && s.result.timedOut && s.reachedElsewhereSince.Sub(s.changedAt) < delay
		isOwnFault := hasLasted || hasRelapsed
		// The canary of a new version keeps its traffic, by which the rollout judges the version.
		if s.isMissed() || (isOwnFault && !t.cluster.IsChangingVersion()) {
			s.missedAt = now
			for _, id := range reachedBy[s.hash] {
				reachMore[id] = true
			}
		}
	}
	return reachMore
}

// startProbes starts the probes that are due, and forgets the upstreams that need none.
func (t *reachTracker) startProbes(ctx context.Context) {
	oldestFirst := slices.SortedFunc(maps.Values(t.states), func(a, b *reachState) int { return a.result.startedAt.Compare(b.result.startedAt) })
	for _, s := range oldestFirst {
		interval := probeInterval
		if s.reachedElsewhereSince.IsZero() {
			interval = max(interval, probeIntervalPerNode*time.Duration(t.cluster.NumAliveNodes()))
		}
		switch u := t.balancer.Upstream(s.key); {
		case s.isProbing:
		case u == nil || !s.needsProbes():
			delete(t.states, s.key)
		case time.Since(s.result.startedAt) >= interval && t.numProbing < maxConcurrentProbes:
			s.isProbing = true
			t.numProbing++
			t.cluster.Go("upstream probe", func() { t.probe(ctx, u, s) })
		}
		if s.isAsked && s.result.outcome == probeReached && t.needsSweep(s) {
			t.startSweep(ctx)
		}
	}
}

func (t *reachTracker) probe(ctx context.Context, u *upstream.Upstream, s *reachState) {
	r := probeUpstream(ctx, t.balancer, u)
	t.mu.Lock()
	defer t.mu.Unlock()
	s.isProbing = false
	t.numProbing--
	if ctx.Err() != nil {
		return
	}
	connects := r.outcome == probeReached || r.outcome == probeUnhealthy
	if connects && s.result.outcome == probeUnreachable && s.recoveringSince.IsZero() {
		t.balancer.RecheckHealth(s.key)
	}
	wasOwnFault := s.result.hasFailed() && (!s.reachedElsewhereSince.IsZero() || t.cluster.GaveUpTraffic())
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
		if t.cluster.GaveUpTraffic() && r.hasUnhealthyPeers && time.Since(s.recoveringSince) < healthCheckSkew {
			s.result.startedAt = r.startedAt
			return
		}
	}
	s.setResult(r)
}

func hasRequestsInFlight(u *upstream.Upstream) bool { return u.Pool().Totals().InFlight > 0 }

func (s *reachState) setResult(r probeResult) {
	if r.outcome != s.result.outcome {
		s.changedAt = time.Now()
	}
	if r.outcome == probeReached && s.isMissed() {
		s.regainedAt = time.Now()
	}
	if r.hasFailed() && s.mayRelapse() {
		s.suspectedAt = time.Now()
	}
	s.result = r
	s.recoveringSince = time.Time{}
	switch r.outcome {
	case probeReached, probeUnknown:
		s.suspectedAt = time.Time{}
		s.missedAt = time.Time{}
		s.reachedElsewhereSince = time.Time{}
	case probeNoResources:
		s.suspectedAt = time.Now() // only another probe can show the repair
	}
}

func (t *reachTracker) needsSweep(s *reachState) bool {
	return s.changedAt.Sub(t.sweptAt) > sweepValidity
}

// startSweep probes the upstreams that are not tracked, or a random sample of them, and tracks those that fail.
func (t *reachTracker) startSweep(ctx context.Context) {
	if t.isSweeping {
		return
	}
	t.isSweeping = true
	list := slices.DeleteFunc(t.balancer.AllUpstreams(), func(u *upstream.Upstream) bool { return t.states[u.Key()] != nil })
	list = list[:min(len(list), maxSweptUpstreams)]
	t.cluster.Go("upstream probe", func() {
		results := make([]probeResult, len(list))
		var sweep task.Group
		for i, u := range list {
			sweep.Go(func() { results[i] = probeUpstream(ctx, t.balancer, u) })
		}
		sweep.Wait()
		t.mu.Lock()
		defer t.mu.Unlock()
		t.isSweeping = false
		if ctx.Err() != nil {
			return
		}
		t.sweptAt = time.Now()
		for i, r := range results {
			if r.hasFailed() {
				s := t.track(list[i].Key())
				s.suspectedAt = t.sweptAt
				s.setResult(r)
			}
		}
	})
}

// record returns the results to publish. The failures that move traffic come first, and then the newest, in case not all fit.
func (t *reachTracker) record() (r reachRecord) {
	var otherFailures []upstreamHash
	newestFirst := slices.SortedFunc(maps.Values(t.states), func(a, b *reachState) int {
		return cmp.Or(b.changedAt.Compare(a.changedAt), cmp.Compare(a.key, b.key))
	})
	for _, s := range newestFirst {
		switch {
		case s.result.hasFailed() && !s.reachedElsewhereSince.IsZero():
			r.failed = append(r.failed, s.hash)
		case s.result.hasFailed() && s.isSuspected():
			otherFailures = append(otherFailures, s.hash)
		case s.result.outcome == probeReached && s.isAsked && !t.needsSweep(s):
			r.reached = append(r.reached, s.hash)
		}
	}
	slices.Sort(r.failed) // nodes with the same fault then ask about the same upstreams
	r.failed = append(r.failed, otherFailures...)
	// If the other nodes left their traffic to a canary whose version repairs an upstream, the rollout would count them as lost.
	if len(r.reached) > 0 && t.cluster.IsChangingVersion() {
		r.reached = nil
	}
	return r
}
