package reach

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/failover/placement"
)

// checkValidity is how long Check reuses a result, so that repeated commands cause no more probes than a failure does.
const checkValidity = time.Second

// InUse returns the upstreams that a successor of this node should reach. It leaves out those that this node is known to miss.
func (t *Tracker) InUse() (uses []placement.Use) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.countDemand()
	total := t.own.total().Served
	keys := slices.Collect(maps.Keys(t.own.requests))
	for key, mode := range t.index().modes {
		if _, isListed := t.own.requests[key]; mode == config.FailoverRequired && !isListed {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		use := placement.Use{Upstream: key, Served: t.own.of(key).Served, Total: total, Required: t.modeOf(key) == config.FailoverRequired}
		use.NeedsPrimaries = !t.hasFailed(key)
		isUsed := use.Required || use.Served >= negligible
		if isUsed && !t.isOff(key) && !t.hasNoServer(key) && t.balancer.Upstream(key) != nil {
			uses = append(uses, use)
		}
	}
	return MergeUses(uses)
}

// MergeUses adds up the uses of several nodes, and returns the most important.
func MergeUses(lists ...[]placement.Use) []placement.Use {
	byKey := map[config.UpstreamKey]placement.Use{}
	var total float64
	for _, list := range lists {
		for _, use := range list {
			sum := byKey[use.Upstream]
			byKey[use.Upstream] = placement.Use{
				Upstream:       use.Upstream,
				Served:         sum.Served + use.Served,
				Required:       sum.Required || use.Required,
				NeedsPrimaries: sum.NeedsPrimaries || use.NeedsPrimaries,
			}
		}
		if len(list) > 0 {
			total += list[0].Total
		}
	}
	merged := slices.SortedFunc(maps.Values(byKey), func(a, b placement.Use) int {
		return cmp.Or(cmp.Compare(standingOfUse(b).weight(), standingOfUse(a).weight()), cmp.Compare(a.Upstream, b.Upstream))
	})
	merged = merged[:min(len(merged), maxSweptUpstreams)]
	for i := range merged {
		merged[i].Total = total
	}
	return merged
}

// standing returns the standing that the upstream would have on a node that takes all of these clients.
func standingOfUse(u placement.Use) standing {
	s := standing{use: u.Served, ownUse: u.Served, served: u.Served, total: u.Total}
	if u.Required {
		s.mode = config.FailoverRequired
	}
	return s
}

// blocksDrain is stricter than counts: a refusal harms no client, while a successor needs failed requests before it yields.
func (s standing) blocksDrain() bool {
	isMain := !isSmall(s.use, s.total)
	return s.counts() || (isMain && (s.reachesNone || s.use >= singleRequests))
}

// ForgetChecks makes the next Check probe all of its upstreams.
func (t *Tracker) ForgetChecks() {
	t.checkMu.Lock()
	defer t.checkMu.Unlock()
	clear(t.checked)
}

// Check probes upstreams, and returns those that this node cannot reach. It affects no decision.
func (t *Tracker) Check(ctx context.Context, uses []placement.Use) (findings []placement.Finding) {
	standings, list := t.planCheck(uses[:min(len(uses), maxSweptUpstreams)])
	results := t.checkAll(ctx, list)
	reachesNone := !slices.ContainsFunc(slices.Collect(maps.Values(results)), probeResult.reachesAny)
	for _, use := range uses {
		s, isChecked := standings[use.Upstream]
		s.reachesNone = reachesNone
		r, isConfigured := results[use.Upstream]
		_, isExact := t.balancer.ProbeSource(use.Upstream)
		finding := placement.Finding{Upstream: use.Upstream, Cause: r.cause, Verdict: placement.Unknown}
		switch {
		case !isChecked:
			continue
		case !isConfigured:
			finding.Cause = "the configuration of the node lacks it"
		case r.needsAddress:
		case r.outcome == probeReached, r.outcome == probeUnknown, r.hasOnlyBackups && !use.NeedsPrimaries:
			continue
		case !s.blocksDrain():
			finding.Verdict = placement.Minor
		case isExact && ctx.Err() == nil:
			finding.Verdict = placement.Blocks
		}
		findings = append(findings, finding)
	}
	return findings
}

// planCheck returns the standings of the uses without "failover off", and the upstreams to probe. It locks t.mu.
func (t *Tracker) planCheck(uses []placement.Use) (standings map[config.UpstreamKey]standing, list []*upstream.Upstream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	standings = map[config.UpstreamKey]standing{}
	needsOthers := false // to learn whether the node reaches any upstream
	for _, use := range uses {
		if t.isOff(use.Upstream) {
			continue
		}
		s := standingOfUse(use)
		s.wasReached = t.reached[hashUpstream(use.Upstream)]
		standings[use.Upstream] = s
		if u := t.balancer.Upstream(use.Upstream); u != nil {
			list = append(list, u)
		}
		needsOthers = needsOthers || (!s.blocksDrain() && !isSmall(s.use, s.total))
	}
	if !needsOthers {
		return standings, list
	}
	for _, u := range t.balancer.AllUpstreams() {
		if _, isListed := standings[u.Key()]; !isListed && !t.isOff(u.Key()) && len(list) < maxSweptUpstreams {
			list = append(list, u)
		}
	}
	return standings, list
}

// checkAll returns recent or new probe results.
func (t *Tracker) checkAll(ctx context.Context, list []*upstream.Upstream) map[config.UpstreamKey]probeResult {
	results := map[config.UpstreamKey]probeResult{}
	var due []*upstream.Upstream
	t.checkMu.Lock()
	maps.DeleteFunc(t.checked, func(_ config.UpstreamKey, r probeResult) bool { return time.Since(r.startedAt) >= checkValidity })
	for _, u := range list {
		if r, isRecent := t.checked[u.Key()]; isRecent {
			results[u.Key()] = r
		} else {
			due = append(due, u)
		}
	}
	t.checkMu.Unlock()

	probed := t.probeAll(ctx, due)
	t.checkMu.Lock()
	defer t.checkMu.Unlock()
	for i, r := range probed {
		results[due[i].Key()] = r
		if ctx.Err() == nil {
			t.checked[due[i].Key()] = r
		}
	}
	return results
}
