package health

import (
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// Saved is what is known of a peer, for the process that takes this one's place.
type Saved struct {
	Peer    upstream.PeerID
	Checks  []SavedCheck // of the peer, in the order of the configuration
	Nodes   Status
	Verdict upstream.Verdict
	Since   time.Time // of the verdict
	Reason  Reason
	Failure string

	Back, Until time.Time // as in steadiness, likewise Hold
	Hold        time.Duration
}

// SavedCheck is what one check has found.
type SavedCheck struct {
	Status Status
	Passed bool // what the results in Row were
	Row    int
	Counts Counts
}

// Save returns what is known of the peers of an upstream.
func (c *Checker) Save(key config.UpstreamKey) (list []Saved) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[key]
	if g == nil {
		return nil
	}
	for _, s := range g.subjects {
		known := Saved{
			Peer: s.id, Nodes: s.nodes, Verdict: s.verdict, Since: s.since, Reason: s.reason, Failure: s.failure,
			Back: s.steadiness.back, Until: s.steadiness.until, Hold: s.steadiness.hold,
		}
		for _, t := range s.targets {
			known.Checks = append(known.Checks, SavedCheck{t.tally.status, t.tally.passed, t.tally.row, t.counts})
		}
		list = append(list, known)
	}
	return list
}

// Load lets peers count as the process before this one has found them, until checks here say otherwise.
func (c *Checker) Load(list []Saved) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var changes judgements
	for i := range list {
		known := &list[i]
		s := c.subject(known.Peer)
		if s == nil {
			continue
		}
		s.inherit(known)
		if c.decide(s) {
			changes.add(s)
		}
		if s.verdict == known.Verdict {
			s.since, s.reason = known.Since, known.Reason
		}
	}
	changes.tell()
}

// inherit takes over what was known of a peer, as far as nothing has been found here.
func (s *subject) inherit(known *Saved) {
	for i, t := range s.targets {
		if i == len(known.Checks) {
			break
		}
		before := &known.Checks[i]
		if t.counts.Checks == 0 && s.asks() {
			t.tally = tally{before.Status, before.Passed, before.Row}
		}
		t.counts.inherit(before.Counts)
	}
	if s.asks() {
		s.setOwn(statusOf(s.targets))
	}
	if s.nodes == StatusUnknown {
		s.nodes, s.failure = known.Nodes, known.Failure
		s.steadiness = steadiness{back: known.Back, until: known.Until, hold: known.Hold}
	}
}

// inherit adds what was counted before.
func (n *Counts) inherit(before Counts) {
	if n.Checks == 0 {
		n.Passed = before.Passed
	}
	n.Checks += before.Checks
	n.Fails += before.Fails
	n.Unhealthy += before.Unhealthy
}

// Verdicts returns the health status of every checked peer.
func (c *Checker) Verdicts() map[upstream.PeerID]upstream.Verdict {
	c.mu.Lock()
	defer c.mu.Unlock()
	verdicts := map[upstream.PeerID]upstream.Verdict{}
	for _, g := range c.groups {
		for id, s := range g.subjects {
			verdicts[id] = s.verdict
		}
	}
	return verdicts
}
