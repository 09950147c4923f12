package lb

import (
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/canary"
	"github.com/weir-lb/weir/lb/proxy"
	"github.com/weir-lb/weir/lb/variable"
)

// canaryReleaseSet holds the active canary releases. They belong to no configuration, so their counters survive reloads.
type canaryReleaseSet struct {
	mu            sync.Mutex
	trafficSplits map[canary.Plan]*canary.Split // the traffic split of each canary release; the map is replaced, never modified
	generation    *generation                   // the active configuration, to whose upstreams the canary releases apply, or nil
}

func (c *compiler) compileCanarySettings(conf *config.CanarySettings, to *proxy.CanarySettings) (err error) {
	for _, text := range conf.Force {
		t, err := variable.CompileConfig(c.varTable, text)
		if err != nil {
			return err
		}
		to.ForceStableOrCanary = append(to.ForceStableOrCanary, t)
	}
	if !conf.Key.IsZero() {
		to.SplitKey, err = variable.CompileConfig(c.varTable, conf.Key)
	}
	return err
}

// SetCanaryReleases replaces the canary releases. An unchanged plan keeps its counters. A plan has no effect while the
// configuration lacks one of its upstreams.
func (b *Balancer) SetCanaryReleases(plans []canary.Plan) {
	s := &b.canaryReleases
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[canary.Plan]*canary.Split{}
	for _, p := range plans {
		next[p] = s.trafficSplits[p]
		if next[p] == nil {
			next[p] = s.newSplit(p)
		}
	}
	before := s.trafficSplits
	s.trafficSplits = next
	s.applySplitsToUpstreams(before)
}

// newSplit returns the split for a new release, or for the next step of one. s.mu must be held.
func (s *canaryReleaseSet) newSplit(p canary.Plan) *canary.Split {
	for _, previous := range s.trafficSplits {
		if previous.ID == p.ID && !p.Promoted {
			return previous.NextStep(p)
		}
	}
	return canary.NewSplit(p)
}

// applyToGeneration installs the canary releases on the upstreams of a new configuration, before it serves requests.
func (s *canaryReleaseSet) applyToGeneration(g *generation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.generation = g
	s.applySplitsToUpstreams(nil)
}

// applySplitsToUpstreams installs the traffic splits in s.trafficSplits on their upstreams, and removes those that are only in before,
// the previous set. s.mu must be held.
func (s *canaryReleaseSet) applySplitsToUpstreams(before map[canary.Plan]*canary.Split) {
	if s.generation == nil {
		return
	}
	find := func(name string) *upstreamState {
		return s.generation.upstreams[config.UpstreamKeyOf(config.InHTTP, name)]
	}
	next := map[*upstreamState]*proxy.CanaryRelease{}
	for p := range before {
		next[find(p.Upstream)] = nil
	}
	for p, split := range s.trafficSplits {
		if from, to := find(p.Upstream), find(p.To); from != nil && to != nil {
			next[from] = &proxy.CanaryRelease{Split: split, TargetsBySide: [2]*proxy.Target{from.proxyTarget, to.proxyTarget}}
		}
	}
	for u, release := range next {
		if u != nil {
			u.proxyTarget.CanaryRelease.Store(release)
		}
	}
}

// CanarySamples returns this node's request counts for the stable and the canary upstream of an active release,
// indexed by canary.Side.
func (b *Balancer) CanarySamples(p canary.Plan) (both [2]canary.Sample) {
	if split := b.canaryReleases.active()[p]; split != nil {
		both = split.Samples()
	}
	return both
}

// CanaryClasses returns the counts of CanarySamples by class of request.
func (b *Balancer) CanaryClasses(p canary.Plan) []canary.ClassCounts {
	if split := b.canaryReleases.active()[p]; split != nil {
		return split.Classes()
	}
	return nil
}

func (s *canaryReleaseSet) active() map[canary.Plan]*canary.Split {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.trafficSplits
}

// stateCodec returns the codec that passes each canary release's request counts, for its current rollout step, to the
// new process of a binary upgrade.
func (s *canaryReleaseSet) stateCodec() upgradeStateCodec {
	type savedRelease struct {
		Plan    canary.Plan
		Classes []canary.ClassCounts
	}
	byID := map[string]*canary.Split{}
	for p, split := range s.active() {
		byID[p.ID] = split
	}
	save := func(split *canary.Split) savedRelease {
		return savedRelease{Plan: split.Plan, Classes: split.Classes()}
	}
	return newSingleValueStateCodec("release", byID, save, func(split *canary.Split, v savedRelease) {
		if v.Plan == split.Plan {
			split.LoadClasses(v.Classes)
		}
	})
}
