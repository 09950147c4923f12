package reach

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/failover/readiness"
)

const (
	// suspicionDelay is how long requests must have had no response before their upstream is probed.
	suspicionDelay = time.Second
	// failureRetention is how long a failure matters after the last request, or after another node last reached the upstream.
	failureRetention = 30 * time.Second
	// disregardRetention is how long a failure that moves nothing is reported.
	disregardRetention = time.Hour
	// relapseWindow is how long a node keeps probing an upstream that it has missed. Without clients, it would not notice that it flaps.
	relapseWindow = time.Minute
	// healthCheckSkew is how much later than elsewhere a server's recovery may show in this node's health checks.
	healthCheckSkew = 10 * time.Second

	// The usage is published at most every usageInterval, or probeInterval if others need it now. Both grow with the cluster.
	usageInterval        = 5 * time.Second
	usageIntervalPerNode = 250 * time.Millisecond
)

// state is what this node knows about an upstream that it probes.
type state struct {
	key       config.UpstreamKey
	hash      upstreamHash
	result    probeResult
	changedAt time.Time // when the outcome last changed
	isProbing bool
	askers    []string  // the other nodes that publish a failure
	askedAt   time.Time // when the last of them began to

	requestedAt time.Time // when a request last got no response
	suspectedAt time.Time // when this node last had a reason of its own to probe
	regainedAt  time.Time // when it last reached the upstream after it had missed it

	// These fields are zero unless the result has failed.
	reachedElsewhereSince time.Time // zero while no other node reaches the upstream
	missedAt              time.Time // when that had last been so for long enough to rule out a shared fault, and the upstream counted
	disregardedAt         time.Time // likewise, but it did not count
	recoveringSince       time.Time // since when probes succeed, while some servers have yet to pass their health checks
}

func (s *state) isAsked() bool       { return len(s.askers) > 0 }
func (s *state) isMissed() bool      { return time.Since(s.missedAt) < failureRetention }
func (s *state) isSuspected() bool   { return time.Since(s.suspectedAt) < failureRetention }
func (s *state) isRequested() bool   { return time.Since(s.requestedAt) < failureRetention }
func (s *state) isDisregarded() bool { return time.Since(s.disregardedAt) < disregardRetention }
func (s *state) mayRelapse() bool    { return time.Since(s.regainedAt) < relapseWindow }

// lacking returns what this node asks the others about if the result has failed.
func (s *state) lacking() upstreamHash {
	if s.result.hasOnlyBackups {
		return hashPrimaries(s.key)
	}
	return s.hash
}

func (s *state) setResult(r probeResult) {
	if r.outcome != s.result.outcome || r.hasOnlyBackups != s.result.hasOnlyBackups {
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
		s.disregardedAt = time.Time{}
		s.reachedElsewhereSince = time.Time{}
	case probeNoResources:
		s.suspectedAt = time.Now() // only another probe can show the repair
	}
}

// Tracker follows which upstreams this node and the others reach. It is safe for concurrent use.
type Tracker struct {
	balancer Balancer
	cluster  Cluster
	failover failoverAPI
	file     *durable.File[reachedFile] // nil on a standalone node

	checkMu sync.Mutex
	checked map[config.UpstreamKey]probeResult // the recent results of Check

	mu         sync.Mutex // guards the fields below; the unexported methods need it, unless they lock it
	states     map[config.UpstreamKey]*state
	numProbing int
	sweep      sweepState
	entry      entryState
	configured configIndex

	own              ownUsage
	finishedRequests uint64 // the last total of the balancer
	countsRequests   bool   // that total is a valid baseline
	seen             map[string]seenUsage
	summed           *clusterUsage // nil until usage is called in an Update

	reached           map[upstreamHash]bool
	isFileLoaded      bool
	hasUnsavedReached bool

	hasPublishedResults bool
	usagePublishedAt    time.Time
	numPublishedUses    int
}

// NewTracker returns a Tracker for a cluster that is not open yet.
func NewTracker(b Balancer, c Cluster, f failoverAPI) *Tracker {
	t := &Tracker{
		balancer: b,
		cluster:  c,
		failover: f,
		checked:  map[config.UpstreamKey]probeResult{},
		states:   map[config.UpstreamKey]*state{},
		own:      ownUsage{requests: map[config.UpstreamKey]usage{}, open: map[config.UpstreamKey]int{}},
		seen:     map[string]seenUsage{},
		reached:  map[upstreamHash]bool{},
	}
	if t.isClustered() {
		t.file = durable.NewFile[reachedFile](c.Files(), "reached.json", 1)
	}
	return t
}

// Start reads what an earlier process has saved, in the background. Call it whenever the cluster has been opened.
func (t *Tracker) Start() {
	if !t.isClustered() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isFileLoaded = false
	go t.cluster.Tasks().Do("upstream reachability", t.loadReached) // a hung disk must not delay a shutdown
}

func (t *Tracker) isClustered() bool { return t.cluster.Config() != nil }

// Update starts the probes that are due, publishes their results, and returns the facts about upstreams. Call it every second, and more
// often while isProbing is true.
func (t *Tracker) Update(ctx context.Context) (facts readiness.ServiceFacts, isProbing bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.summed = nil
	t.trackSuspects()
	t.countDemand()
	if t.isClustered() {
		records := t.readRecords()
		t.trackFailuresOfOthers(records)
		facts = t.compare(records)
		facts.IsUntested = t.followEntry()
		t.sweepIfNeeded(ctx)
	}
	isProbing = t.startProbes(ctx)
	if t.isClustered() {
		t.publish(isProbing)
		t.saveReached()
	}
	if len(t.states) == 0 {
		t.configured = configIndex{} // do not retain a replaced configuration
	}
	return facts, isProbing
}

// configIndex finds the upstreams of a configuration.
type configIndex struct {
	conf       *config.Config
	keysByHash map[upstreamHash]config.UpstreamKey
	modes      map[config.UpstreamKey]config.FailoverMode // except the default

	keysByPrimaries map[upstreamHash]config.UpstreamKey
}

func (t *Tracker) index() *configIndex {
	conf := t.balancer.Config()
	if conf == nil || conf == t.configured.conf {
		return &t.configured
	}
	t.configured = configIndex{conf: conf, keysByHash: map[upstreamHash]config.UpstreamKey{}, modes: map[config.UpstreamKey]config.FailoverMode{}}
	t.configured.keysByPrimaries = map[upstreamHash]config.UpstreamKey{}
	for _, u := range t.balancer.AllUpstreams() {
		t.configured.keysByHash[hashUpstream(u.Key())] = u.Key()
		t.configured.keysByPrimaries[hashPrimaries(u.Key())] = u.Key()
	}
	for _, u := range conf.Upstreams() {
		if u.Failover != config.FailoverAuto {
			t.configured.modes[u.Key()] = u.Failover
		}
	}
	return &t.configured
}

func (t *Tracker) modeOf(key config.UpstreamKey) config.FailoverMode { return t.index().modes[key] }

func (t *Tracker) isOff(key config.UpstreamKey) bool { return t.modeOf(key) == config.FailoverOff }

func (t *Tracker) track(key config.UpstreamKey) *state {
	if t.states[key] == nil {
		t.states[key] = &state{key: key, hash: hashUpstream(key)}
	}
	return t.states[key]
}

func (t *Tracker) hasFailed(key config.UpstreamKey) bool {
	s := t.states[key]
	return s != nil && s.result.hasFailed()
}

// hasNoServer is hasFailed, except that a backup server will do.
func (t *Tracker) hasNoServer(key config.UpstreamKey) bool {
	return t.hasFailed(key) && !t.states[key].result.hasOnlyBackups
}

// trackSuspects tracks the upstreams that this node has a reason to probe. startProbes drops those with "failover off".
func (t *Tracker) trackSuspects() {
	for _, u := range t.balancer.TakeUnansweredUpstreams(suspicionDelay) {
		s := t.track(u.Key())
		s.requestedAt = time.Now()
		s.suspectedAt = s.requestedAt
	}
	if !t.isClustered() {
		return
	}
	for _, key := range t.balancer.DegradedUpstreams() {
		if u := t.balancer.Upstream(key); u != nil {
			if primary, _ := groupsOf(u); len(primary.usable) == 0 && slices.ContainsFunc(primary.unhealthy, hasFailedChecks) {
				t.track(key).suspectedAt = time.Now()
			}
		}
	}
}

func hasFailedChecks(p *upstream.Peer) bool {
	return p.StateIgnoringFailures() == upstream.StateUnhealthy
}

// countDemand adds the requests since the previous call to this node's usage.
func (t *Tracker) countDemand() {
	demands := t.balancer.TakeUpstreamDemand()
	if !t.isClustered() {
		return
	}
	t.own.age(time.Now())
	for _, d := range demands {
		key := d.Upstream.Key()
		if d.Upstream.WasReached() {
			t.markReached(key)
		}
		t.own.add(key, d.Requests, d.Open, d.Upstream.WasReached() && !t.hasNoServer(key))
	}
	hasOpenedPorts := t.cluster.HasOpenedPorts() // before that, an upgrade adds the counts of the old process
	traffic := t.balancer.Outcomes()
	finished := traffic[outcome.Requests].Total() + traffic[outcome.Sessions].Total()
	if t.countsRequests && finished > t.finishedRequests {
		added := float64(finished - t.finishedRequests)
		t.own.all = t.own.all.plus(usage{Use: added, Served: added})
	}
	t.finishedRequests = finished
	t.countsRequests = hasOpenedPorts
}

// usage returns the usage of the cluster.
func (t *Tracker) usage() *clusterUsage {
	if t.summed == nil {
		t.summed = sumUsage(&t.own, t.seen, time.Now())
	}
	return t.summed
}

// lacksUsage reports whether the usage of a live node is unknown: it or this one has just started.
func (t *Tracker) lacksUsage() bool {
	return slices.ContainsFunc(t.cluster.OtherServingNodes(), func(id string) bool { return t.seen[id].encoded == nil })
}

// readRecords notes the usage of the other live nodes, and returns their probe results by node ID.
func (t *Tracker) readRecords() map[string]reachRecord {
	records := map[string]reachRecord{}
	g := t.cluster.Gossip()
	now := time.Now()
	for _, id := range t.cluster.OtherServingNodes() {
		records[id] = decodeReachRecord(g.GetRecord(id, RecordKind, 0))
		if value := g.GetRecord(id, usageRecordKind, 0); len(value) > 0 {
			t.seen[id] = seenUsage{encoded: value, seenAt: now}
		}
	}
	maps.DeleteFunc(t.seen, func(_ string, s seenUsage) bool { return now.Sub(s.seenAt) > goneRetention })
	return records
}

// trackFailuresOfOthers tracks the upstreams that other nodes do not reach. Each node that begins to fail asks again, because the upstream
// may have failed for all nodes since this one reached it.
func (t *Tracker) trackFailuresOfOthers(records map[string]reachRecord) {
	askers := map[config.UpstreamKey][]string{}
	for id, record := range records {
		for _, h := range record.failed {
			if key := cmp.Or(t.index().keysByHash[h], t.index().keysByPrimaries[h]); key != "" {
				askers[key] = append(askers[key], id)
				if s := t.track(key); !slices.Contains(s.askers, id) {
					s.askedAt = time.Now()
				}
			}
		}
	}
	for key, s := range t.states {
		s.askers = askers[key]
	}
}

func (t *Tracker) publish(isProbing bool) {
	g := t.cluster.Gossip()
	t.publishUsage(g, isProbing) // first, so that the answer to a failure can be weighed
	if value := t.record().encode(); value != nil || t.hasPublishedResults {
		_ = g.PutRecord(RecordKind, 0, value) // it fails only for an oversized value
		t.hasPublishedResults = value != nil
	}
}

func (t *Tracker) publishUsage(g *gossip.Gossip, isProbing bool) {
	numUses := min(len(t.own.requests), maxUsesPerRecord)
	interval := max(usageInterval, usageIntervalPerNode*time.Duration(t.cluster.NumAliveNodes()))
	if isProbing || numUses > t.numPublishedUses {
		interval = t.sharedProbeInterval()
	}
	if time.Since(t.usagePublishedAt) < interval {
		return
	}
	var probed, others []usageEntry
	for _, key := range t.own.mostUsed() {
		entry := usageEntry{hash: hashUpstream(key), usage: t.own.of(key)}
		if t.states[key] != nil {
			probed = append(probed, entry)
		} else if len(others) < maxUsesPerRecord {
			others = append(others, entry)
		}
	}
	record := usageRecord{total: t.own.total(), upstreams: append(probed, others...)}
	_ = g.PutRecord(usageRecordKind, 0, record.encode()) // it sends only a changed value, and fails only for an oversized one
	t.usagePublishedAt = time.Now()
	t.numPublishedUses = numUses
}

// record returns the results to publish. The failures that move traffic come first, and then the newest, in case not all fit.
func (t *Tracker) record() (r reachRecord) {
	var otherFailures, primaries []upstreamHash
	newestFirst := slices.SortedFunc(maps.Values(t.states), func(a, b *state) int {
		return cmp.Or(b.changedAt.Compare(a.changedAt), cmp.Compare(a.key, b.key))
	})
	for _, s := range newestFirst {
		switch {
		case s.result.hasFailed() && s.isSuspected() && !s.reachedElsewhereSince.IsZero() && !s.isDisregarded():
			r.failed = append(r.failed, s.lacking())
		case s.result.hasFailed() && s.isSuspected():
			otherFailures = append(otherFailures, s.lacking())
		}
		if !s.result.reachesAny() || !s.isAsked() || t.needsSweep(s) {
			continue
		}
		r.reached = append(r.reached, s.hash)
		if !s.result.hasOnlyBackups {
			primaries = append(primaries, hashPrimaries(s.key))
		}
	}
	r.reached = append(r.reached, primaries...)
	slices.Sort(r.failed) // nodes with the same fault then ask about the same upstreams
	r.failed = append(r.failed, otherFailures...)
	// If the other nodes left their traffic to a canary whose version repairs an upstream, the rollout would count them as lost.
	if len(r.reached) > 0 && t.cluster.IsChangingVersion() {
		r.reached = nil
	}
	return r
}

// ResourceProblem returns the lasting error that keeps this node from opening connections, or "".
func (t *Tracker) ResourceProblem() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.states {
		if s.result.outcome == probeNoResources && s.result.startedAt.After(s.changedAt) {
			return s.result.cause
		}
	}
	return ""
}

// Unreachable returns, with the cause, the upstreams that this node cannot connect to although its clients ask for them, or they count
// and another node reaches them.
func (t *Tracker) Unreachable() map[config.UpstreamKey]string {
	return t.causes(func(s *state) bool {
		hasNoServer := s.result.outcome == probeUnreachable && !s.result.hasOnlyBackups
		return (s.isMissed() || s.isRequested()) && hasNoServer && s.recoveringSince.IsZero()
	})
}

// Disregarded returns, with the cause, the upstreams that only other nodes reach, and that do not count.
func (t *Tracker) Disregarded() map[config.UpstreamKey]string {
	return t.causes(func(s *state) bool { return s.isDisregarded() && !s.isMissed() && !s.result.hasOnlyBackups })
}

func (t *Tracker) causes(matches func(*state) bool) map[config.UpstreamKey]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	causes := map[config.UpstreamKey]string{}
	for key, s := range t.states {
		if matches(s) {
			causes[key] = s.result.cause
		}
	}
	return causes
}
