package health

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
)

// gossipDelay models report latency: roughly uniform up to maxDelay, with one report in a thousand lost and delivered
// by the next digest.
func gossipDelay(maxDelay time.Duration) func(*rand.Rand) time.Duration {
	return func(r *rand.Rand) time.Duration {
		if r.IntN(1000) == 0 {
			return time.Duration(r.Int64N(int64(1500 * time.Millisecond)))
		}
		return 2*time.Millisecond + time.Duration(r.Int64N(int64(maxDelay)))
	}
}

// detectionGoals limit the time until no node uses a failed server.
var detectionGoals = []struct {
	name            string
	nodes           int
	gossip          time.Duration // maximum report latency
	refused, silent time.Duration // goals
}{
	{"3", 3, 100 * time.Millisecond, 300 * time.Millisecond, 2300 * time.Millisecond},
	{"5", 5, 180 * time.Millisecond, 400 * time.Millisecond, 2400 * time.Millisecond},
	{"50", 50, 300 * time.Millisecond, 800 * time.Millisecond, 3000 * time.Millisecond},
}

// TestFailureDetectionTime makes a server refuse connections or hang (probes and requests time out after a second)
// while one node sends it traffic. It measures the time from the first failed request until all nodes stop using it.
func TestFailureDetectionTime(t *testing.T) {
	t.Parallel()
	for _, tt := range detectionGoals {
		trials := 200
		if tt.nodes > 10 {
			trials = 20
		}
		for _, unhealthy := range []struct {
			why  FailureReason
			slow time.Duration
			goal time.Duration
		}{{ReasonRefused, 0, tt.refused}, {ReasonTimeout, time.Second, tt.silent}} {
			t.Run(tt.name+" "+unhealthy.why.String(), func(t *testing.T) {
				runCluster(t, tt.nodes, func(c *testCluster) {
					c.delay = gossipDelay(tt.gossip)
					c.detectionTimes(unhealthy.why, unhealthy.slow, trials).CheckTailLatency(t, t.Name(), unhealthy.goal)
				})
			})
		}
	}
}

// TestMeasureFailureDetectionTime does the same on 50 nodes, with enough trials to distinguish the 99th percentile from
// the maximum.
func TestMeasureFailureDetectionTime(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const trials = 200
	large := detectionGoals[len(detectionGoals)-1]
	var refused, silent measured.Durations
	t.Run("trials", func(t *testing.T) { // returns when both subtests are done
		t.Run("refused", func(t *testing.T) {
			runCluster(t, large.nodes, func(c *testCluster) {
				c.delay = gossipDelay(large.gossip)
				refused = c.detectionTimes(ReasonRefused, 0, trials)
				refused.CheckTailLatency(t, "refused", large.refused)
			})
		})
		t.Run("silent", func(t *testing.T) {
			runCluster(t, large.nodes, func(c *testCluster) {
				c.delay = gossipDelay(large.gossip)
				silent = c.detectionTimes(ReasonTimeout, time.Second, trials)
				silent.CheckTailLatency(t, "silent", large.silent)
			})
		})
	})
	if t.Failed() {
		return // there may be no samples
	}
	measured.Record(t, "time until 50 simulated nodes stop using a backend that refuses connections", trials, refused.String())
	measured.Record(t, "time until 50 simulated nodes stop using a backend that hangs", trials, silent.String())
}

// detectionTimes fails a server repeatedly and returns how long it took each time until no node used it.
func (c *testCluster) detectionTimes(reason FailureReason, slow time.Duration, trials int) (took measured.Durations) {
	c.t.Helper()
	c.failDelay = slow
	c.configure(1, newCheck(nil))
	for range trials {
		took = append(took, c.detectionTime(reason, slow))
	}
	return took
}

// detectionTime fails a server at a random time, measures the detection, and restores it.
func (c *testCluster) detectionTime(reason FailureReason, slow time.Duration) time.Duration {
	c.t.Helper()
	c.advance(7*time.Second + time.Duration(c.random(int(5*time.Second))))
	c.expect(firstServer, repeatWord(len(c.nodes), "up"))
	n := c.nodes[c.random(len(c.nodes))]
	c.setFailure(firstServer, reason)
	began := time.Since(c.start)
	c.advance(slow)
	n.suspect(firstServer)
	c.advance(6 * time.Second)
	c.expect(firstServer, repeatWord(len(c.nodes), "unhealthy"))
	var last time.Duration
	for _, n := range c.nodes {
		last = max(last, n.lastLogAt-began)
	}
	c.setFailure(firstServer, ReasonNone)
	return last
}

// probesPerServer limits the probes per server and interval, summed over all nodes.
const probesPerServer = 3.2

// Regardless of cluster size, a server gets about three probes per interval in total, and they are spread out.
func TestProbeLoad(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 5, 50} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			runCluster(t, nodes, func(c *testCluster) { c.probeLoad(100, 12) })
		})
	}
}

// TestMeasureProbeLoad is TestProbeLoad with more servers and a longer run.
func TestMeasureProbeLoad(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const servers, intervals = 1000, 60
	perServer := 0.0
	t.Run("trial", func(t *testing.T) {
		t.Run("50", func(t *testing.T) {
			runCluster(t, 50, func(c *testCluster) { perServer = c.probeLoad(servers, intervals) })
		})
	})
	measured.Record(t, "health checks per backend and interval, from 50 simulated nodes", servers*intervals, fmt.Sprintf("%.2f", perServer))
}

// probeLoad counts the probes over several intervals.
func (c *testCluster) probeLoad(servers, intervals int) (perServer float64) {
	c.t.Helper()
	c.configure(servers, newCheck(nil))
	c.advance(20 * time.Second)
	c.takeProbeCount()
	c.advance(time.Duration(intervals) * 5 * time.Second)
	perServer = float64(c.takeProbeCount()) / float64(servers) / float64(intervals)
	c.t.Logf("%d nodes: %.2f probes per server and interval", len(c.nodes), perServer)
	if perServer > probesPerServer || perServer < 2.8 {
		c.t.Errorf("%d nodes: %.2f probes per server and interval", len(c.nodes), perServer)
	}
	return perServer
}
