package health

import (
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// Saved is a peer's health check state, handed to the new process during an upgrade.
type Saved struct {
	Peer    upstream.PeerID
	Checks  []SavedCheck // in configuration order
	Nodes   Status
	Verdict upstream.HealthStatus
	Since   time.Time // when the health status last changed
	Reason  Reason
	Failure string

	Back, Until time.Time // these and Hold are the fields of flapDamping
	Hold        time.Duration
}

// SavedCheck is the saved state of one check.
type SavedCheck struct {
	Status Status
	Passed bool // whether the results counted in Row passed
	Row    int
	Counts Counts
}

// Save returns the health check state of an upstream's peers.
func (c *Checker) Save(key config.UpstreamKey) (list []Saved) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[key]
	if g == nil {
		return nil
	}
	for _, s := range g.peers {
		saved := Saved{
			Peer: s.id, Nodes: s.cluster, Verdict: s.health, Since: s.since, Reason: s.reason, Failure: s.lastFailure,
			Back: s.damping.recoveredAt, Until: s.damping.until, Hold: s.damping.holdDown,
		}
		for _, t := range s.targets {
			saved.Checks = append(saved.Checks, SavedCheck{t.tally.status, t.tally.passed, t.tally.streak, t.counts})
		}
		list = append(list, saved)
	}
	return list
}

// Load restores the old process's results. They apply until local checks change them.
func (c *Checker) Load(list []Saved) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var changes healthUpdates
	for i := range list {
		saved := &list[i]
		s := c.findPeer(saved.Peer)
		if s == nil {
			continue
		}
		s.restore(saved)
		if c.updateHealth(s) {
			changes.add(s)
		}
		if s.health == saved.Verdict {
			s.since, s.reason = saved.Since, saved.Reason
		}
	}
	changes.apply()
}

// restore applies saved state where this process has no results of its own yet.
func (s *checkedPeer) restore(saved *Saved) {
	for i, t := range s.targets {
		if i == len(saved.Checks) {
			break
		}
		before := &saved.Checks[i]
		if t.counts.Checks == 0 && s.isProbing() {
			t.tally = tally{before.Status, before.Passed, before.Row}
		}
		t.counts.addSaved(before.Counts)
	}
	if s.isProbing() {
		s.setLocal(statusOf(s.targets))
	}
	if s.cluster == StatusUnknown {
		s.cluster, s.lastFailure = saved.Nodes, saved.Failure
		s.damping = flapDamping{recoveredAt: saved.Back, until: saved.Until, holdDown: saved.Hold}
	}
}

// addSaved adds the old process's counts.
func (n *Counts) addSaved(before Counts) {
	if n.Checks == 0 {
		n.Passed = before.Passed
	}
	n.Checks += before.Checks
	n.Fails += before.Fails
	n.Unhealthy += before.Unhealthy
}

// HealthStatuses returns the health status of every checked peer.
func (c *Checker) HealthStatuses() map[upstream.PeerID]upstream.HealthStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	statuses := map[upstream.PeerID]upstream.HealthStatus{}
	for _, g := range c.groups {
		for id, s := range g.peers {
			statuses[id] = s.health
		}
	}
	return statuses
}
