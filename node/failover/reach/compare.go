package reach

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
)

func (t *Tracker) standingOf(key config.UpstreamKey) standing {
	u := t.usage()
	s := t.states[key]
	return standing{
		mode:        t.modeOf(key),
		use:         u.of(key).Use,
		ownUse:      u.own.of(key).Use,
		total:       u.total.Use,
		served:      u.others[hashUpstream(key)].Served,
		wasReached:  t.reached[hashUpstream(key)],
		isMissed:    s != nil && s.isMissed(),
		reachesNone: t.sweep.reachedNone,
	}
}

// counts reports whether the failure of an upstream is a reason to move traffic now. One that was disregarded needs new requests for
// that: it is not enough that the site has become quiet.
func (t *Tracker) counts(s *state) bool {
	st := t.standingOf(s.key)
	hasNewUse := s.isRequested() || st.use >= fewRequests || st.failsRequests() || st.mode == config.FailoverRequired
	return st.counts() && (s.disregardedAt.IsZero() || hasNewUse)
}

// compare returns the facts about upstreams, given the probe results of all other live nodes.
func (t *Tracker) compare(records map[string]reachRecord) (facts readiness.ServiceFacts) {
	var missed []*state
	for _, s := range t.states {
		isReachedElsewhere := false
		for _, record := range records {
			isReachedElsewhere = isReachedElsewhere || slices.Contains(record.reached, s.lacking())
		}
		t.judgeFailure(s, isReachedElsewhere)
		facts.IsInDoubt = facts.IsInDoubt || (s.result.hasFailed() && s.isSuspected() && t.counts(s))
		if s.isMissed() {
			missed = append(missed, s)
		}
	}
	facts.Loss = t.loss()
	if len(t.states) == 0 {
		return facts
	}
	facts.HasClients = t.own.total().Use >= negligible
	facts.Others = map[string]placement.Difference{}
	for id, record := range records {
		facts.Others[id] = t.differenceFrom(id, record)
	}
	if len(missed) == 0 {
		return facts
	}
	first := slices.MinFunc(missed, func(a, b *state) int { return cmp.Compare(a.key, b.key) })
	facts.MissesUpstream = fmt.Sprintf("%s: %s", first.key, first.result.cause)
	var standings []standing
	for _, s := range missed {
		standings = append(standings, t.standingOf(s.key))
	}
	facts.IsMinor = isMinor(standings, t.cluster.IsReplica())
	return facts
}

// judgeFailure decides whether an upstream is missed, disregarded, or may have failed for all nodes.
func (t *Tracker) judgeFailure(s *state, isReachedElsewhere bool) {
	if !s.result.hasFailed() || !isReachedElsewhere {
		s.reachedElsewhereSince = time.Time{}
		return
	}
	now := time.Now()
	s.reachedElsewhereSince = cmp.Or(s.reachedElsewhereSince, now)
	delay := t.settleTime(s)
	hasLasted := now.Sub(s.reachedElsewhereSince) >= delay && s.result.startedAt.After(s.reachedElsewhereSince)
	// A timeout is no brief restart of a server, and no shared fault if another node succeeds as soon as it is asked.
	hasRelapsed := s.mayRelapse() && s.result.timedOut && s.reachedElsewhereSince.Sub(s.changedAt) < delay
	// The canary of a new version keeps its traffic, by which the rollout judges the version.
	isOwnFault := s.isMissed() || ((hasLasted || hasRelapsed) && !t.cluster.IsChangingVersion())
	counts := t.counts(s)
	if counts {
		s.suspectedAt = now
	}
	switch {
	case isOwnFault && counts:
		s.missedAt = now
		s.disregardedAt = time.Time{}
	case isOwnFault:
		s.missedAt = time.Time{}
		s.disregardedAt = now
	}
}

// settleTime returns how long another node must have reached an upstream before a failure counts as this node's own.
func (t *Tracker) settleTime(s *state) time.Duration {
	if s.result.outcome == probeUnhealthy {
		return max(t.failover.GiveUpTrafficDelay(), healthCheckSkew)
	}
	return t.failover.GiveUpTrafficDelay()
}

func (t *Tracker) differenceFrom(id string, record reachRecord) placement.Difference {
	d := placement.Difference{IsIdle: t.usage().isIdle(id)}
	for _, s := range t.states {
		theyHaveNone := slices.Contains(record.failed, s.hash)
		theyFail := theyHaveNone || slices.Contains(record.failed, hashPrimaries(s.key))
		switch {
		case s.isMissed() && slices.Contains(record.reached, s.lacking()):
			d.Gain += t.standingOf(s.key).weight()
		case s.result.outcome == probeReached && theyFail, s.result.hasOnlyBackups && theyHaveNone:
			if st := t.standingOf(s.key); st.isEvidence() {
				d.Cost += st.weight()
			}
		case s.isMissed() && theyFail:
			d.SharesLoss = true
		}
	}
	return d
}

// backupLoss is the part of an upstream that counts as lost if only its backup servers are left. A total loss clearly outweighs it.
const backupLoss = 1.0 / 3

// loss returns what this node tells the nodes that it reaches only by ARP or neighbor discovery. It is known if the node has lost an
// upstream that counts, or if it has probed its upstreams because another one has.
func (t *Tracker) loss() readiness.Loss {
	failed := slices.DeleteFunc(slices.Collect(maps.Values(t.states)), func(s *state) bool { return !s.result.hasFailed() })
	if len(failed) == 0 {
		return readiness.Loss{IsKnown: t.sweep.answersRival() && !t.sweep.hasUnexplainedFailure}
	}
	hasUnreachableRival := t.failover.MayHaveUnreachableRival()
	loss := readiness.Loss{IsKnown: t.sweep.answersRival() && !t.sweep.hasUnexplainedFailure}
	var lost, all float64
	for _, s := range failed {
		weight := t.standingOf(s.key).weight()
		if s.result.hasOnlyBackups {
			all += weight * (1 - backupLoss)
			weight *= backupLoss
		}
		lost += weight
		hasLasted := s.result.outcome == probeUnreachable || time.Since(s.changedAt) >= healthCheckSkew
		yields := hasUnreachableRival && hasLasted && t.counts(s)
		if yields || t.sweep.isForRival { // the node has no more requests once the address has left it
			s.suspectedAt = time.Now()
		}
		loss.Yields = loss.Yields || yields
	}
	if !loss.Yields && !loss.IsKnown {
		return readiness.Loss{}
	}
	for _, key := range t.index().keysByHash {
		if !t.isOff(key) && !t.hasFailed(key) && t.isInUse(key) {
			all += t.standingOf(key).weight()
		}
	}
	loss.IsKnown = true
	loss.Percent = uint8(math.Ceil(100 * (lost / (lost + all))))
	return loss
}

func (t *Tracker) isInUse(key config.UpstreamKey) bool {
	return t.modeOf(key) == config.FailoverRequired || !t.usage().of(key).isNegligible()
}
