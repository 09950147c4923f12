package health

import "github.com/weir-lb/weir/lb/upstream"

// Evidence holds the inputs from which a peer's health status is computed.
type Evidence struct {
	Previous Status // the cluster's previous status: unknown, up or down
	Local    Status // result of this node's checks
	IsProber bool   // this node is assigned to the peer
	// Votes holds the other probers' reports. A missing or stale report is StatusUnknown.
	Votes     [maxProbers]Status
	NumVotes  int
	Mandatory bool
	Settling  bool // membership just changed, and new probers may not have reported yet
	HeldDown  bool // flap damping keeps the peer down
	// LocalOverride means that local checks passed after the cluster marked the peer down, and either this node never
	// saw it down or they have passed for a full interval.
	LocalOverride bool
}

// voteCounts sums the votes of all probers.
type voteCounts struct{ up, down, known, size int }

func (e *Evidence) countVotes() voteCounts {
	n := voteCounts{size: e.NumVotes}
	for _, v := range e.Votes[:e.NumVotes] {
		n.add(v)
	}
	if e.IsProber {
		n.size++
		n.add(e.Local)
	}
	return n
}

func (n *voteCounts) add(s Status) {
	switch s {
	case StatusUp:
		n.up++
	case StatusDown:
		n.down++
	}
	if s != StatusUnknown {
		n.known++
	}
}

// majority returns the smallest number of probers that is more than half.
func (n *voteCounts) majority() int { return n.size/2 + 1 }

// ClusterStatus returns the peer's cluster-wide status. It is down if two probers, or the only one, report down, and up
// if a majority report up and the peer is not held down. Otherwise the previous status stays, as long as any prober has
// a result. It has no side effects.
func (e *Evidence) ClusterStatus() Status {
	n := e.countVotes()
	switch {
	case n.known == 0 && !e.Settling:
		return StatusUnknown
	case n.down >= min(2, n.size):
		return StatusDown
	case n.up >= n.majority() && !e.HeldDown:
		return StatusUp
	}
	return e.Previous
}

// LocalHealth returns the health status that this node uses for routing, given the result of ClusterStatus. It has no
// side effects.
//
// Local checks take precedence over other nodes' reports, because what matters is this node's own network path to the
// peer.
func (e *Evidence) LocalHealth(cluster Status) upstream.HealthStatus {
	switch {
	case cluster == StatusDown && !(e.LocalOverride && e.Local == StatusUp):
		return upstream.HealthUnhealthy
	case e.Local == StatusDown:
		return upstream.HealthUnhealthy
	case cluster == StatusUnknown && e.Local == StatusUnknown && e.Mandatory:
		return upstream.HealthChecking
	}
	return upstream.HealthUsable
}
