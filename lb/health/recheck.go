package health

import (
	"time"

	"github.com/weir-lb/weir/config"
)

// A probe whose packets were lost waits for TCP's next retransmission, or times out, long after the network is repaired. A node that
// learns of a repair therefore starts such probes again.

// minStallTime is how much longer than usual a probe must have run to count as stalled.
const minStallTime = time.Second

// Recheck probes the unhealthy peers of an upstream at once, and restarts the stalled probes of all. It is for the end of a network failure.
func (c *Checker) Recheck(key config.UpstreamKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	checked := c.upstreams[key]
	if checked == nil {
		return
	}
	for _, s := range checked.peers {
		s.restartStalledProbes(0)
		if s.localStatus == StatusDown {
			c.probeNow(s, time.Now(), false)
		}
	}
}

// restartStalledProbes abandons the stalled probes of a peer, which handleProbeResult then repeats. Checker.mu must be held.
func (s *checkedPeer) restartStalledProbes(usualLatency time.Duration) {
	for _, t := range s.probeTasks {
		if t.isRunning && time.Since(t.startedAt) > usualLatency+minStallTime {
			t.isAbandoned = true
			t.abortProbe()
		}
	}
}
