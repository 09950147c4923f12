package health

import (
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// Counts holds a peer's health check statistics.
type Counts struct {
	Checks    uint64
	Fails     uint64
	Unhealthy uint64 // how often the peer became unhealthy
	Passed    bool   // result of the last check; undefined while Checks is 0
}

// add counts a probe result and the status transition it caused.
func (n *Counts) add(f Result, from, to Status) {
	n.Checks++
	if n.Passed = f.Passed(); !n.Passed {
		n.Fails++
	}
	if from != StatusDown && to == StatusDown {
		n.Unhealthy++
	}
}

// PeerStatus is a snapshot of a peer's health check state.
type PeerStatus struct {
	Peer     upstream.PeerID
	Health   upstream.HealthStatus
	Since    time.Time // when Health last changed
	Reason   Reason    // why the peer is unhealthy; ReasonNone otherwise
	Detail   string    // Reason as text, with the probe if it was local; empty unless unhealthy
	Cluster  Status    // the cluster-wide status, or the local one on a standalone node
	IsProber bool      // this node probes the peer
	// HoldDown is the remaining time for which flap damping keeps the peer out of service.
	HoldDown time.Duration
	Counts   Counts // summed over all its checks
}

// failureDetail describes why a peer is unhealthy.
func (s *checkedPeer) failureDetail() string {
	switch {
	case s.health != upstream.HealthUnhealthy:
		return ""
	case s.local == StatusDown:
		return s.lastFailure
	}
	return s.reason.String() + ", as other nodes report"
}

// Status returns the state of an upstream's peers in no particular order, or nil if it has no checks.
func (c *Checker) Status(key config.UpstreamKey) []PeerStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[key]
	if g == nil {
		return nil
	}
	list := make([]PeerStatus, 0, len(g.peers))
	for _, s := range g.peers {
		st := PeerStatus{Peer: s.id, Health: s.health, Since: s.since, Reason: s.reason, Detail: s.failureDetail(), Cluster: s.cluster, IsProber: s.isProbing()}
		if st.Health == upstream.HealthUnhealthy && c.isShared(s) {
			st.HoldDown = max(0, time.Until(s.damping.until))
		}
		for i, t := range s.targets {
			st.Counts.Checks += t.counts.Checks
			st.Counts.Fails += t.counts.Fails
			st.Counts.Unhealthy += t.counts.Unhealthy
			st.Counts.Passed = t.counts.Passed && (i == 0 || st.Counts.Passed)
		}
		list = append(list, st)
	}
	return list
}
