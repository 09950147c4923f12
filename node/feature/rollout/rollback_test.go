package rollout

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// withBadVersion runs test with the versions "first", "good" and, as the current one, "bad".
func withBadVersion(t *testing.T, test func(*testing.T, *testCluster)) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.mustReach(c.apply("good", 0), Done)
		c.mustReach(c.apply("bad", 0), Done)
		test(t, c)
	})
}

func TestConcurrentRollbacks(t *testing.T) {
	for _, phase := range []Phase{Validating, Activating, Done} {
		withBadVersion(t, func(t *testing.T, c *testCluster) {
			first := c.mustReach(c.rollback(c.nodes[2], 0), phase)
			w := newWrite()
			for range 2 { // the second request is a retry, long after the first
				second := c.mustReach(c.started(c.nodes[1].service.Rollback(t.Context(), w, RollbackRequest{})), Done)
				if second.ID != first.ID || !second.Rollback {
					t.Errorf("in phase %s the second rollback got %+v", phase, second)
				}
				c.expectRunning(concurrentRollbackWindow+time.Second, "good good good")
			}
			c.mustReach(c.rollback(c.nodes[1], 0), Done)
			c.expectRunning(0, "first first first")
		})
	}
}

func TestConcurrentAborts(t *testing.T) {
	for _, phase := range []Phase{RollingBack, RolledBack} {
		withCluster(t, func(t *testing.T, c *testCluster) {
			c.mustReach(c.apply("good", 0), Done)
			c.mustReach(c.apply("bad", MaxCanaryPeriod), WatchingCanary)
			c.mustReach(c.rollback(c.nodes[2], 0), phase)
			c.mustReach(c.rollback(c.nodes[1], 0), RolledBack)
			c.expectRunning(2*time.Second, "good good good")
		})
	}
}

func TestSuccessiveRollbacksGoFurtherBack(t *testing.T) {
	withBadVersion(t, func(t *testing.T, c *testCluster) {
		c.mustReach(c.rollback(c.nodes[2], 0), Done)
		c.mustReach(c.rollback(c.nodes[2], 0), Done)
		c.expectRunning(0, "first first first")
	})
}

func TestInterruptedRollbackCanBeRepeated(t *testing.T) {
	withBadVersion(t, func(t *testing.T, c *testCluster) {
		c.rollback(c.nodes[2], 0)
		c.expectRunning(2*time.Second, "good good good")
		c.mustReach(c.rollback(c.nodes[2], 0), Done)
		c.expectRunning(2*time.Second, "good good good")
	})
}

func TestCommandsDuringRollback(t *testing.T) {
	withBadVersion(t, func(t *testing.T, c *testCluster) {
		r := c.rollback(c.nodes[2], 0)
		if same := c.rollback(c.nodes[1], 2); same.ID != r.ID {
			t.Errorf("a rollback to the same version got %+v", same)
		}
		_, rollbackErr := c.service().Rollback(t.Context(), newWrite(), RollbackRequest{Version: 1})
		_, applyErr := c.service().Apply(t.Context(), newWrite(), request("other", 0))
		if admin.CodeOf(rollbackErr) != admin.Conflict || admin.CodeOf(applyErr) != admin.Conflict {
			t.Errorf("a rollback to another version: %v; an apply: %v", rollbackErr, applyErr)
		}
		c.mustReach(r, Done)
		c.expectRunning(0, "good good good")
	})
}

func TestDryRunGivesWayToRollback(t *testing.T) {
	withBadVersion(t, func(t *testing.T, c *testCluster) {
		req := request("other", 0)
		req.DryRun = true
		dryRun := c.started(c.service().Apply(t.Context(), newWrite(), req))
		c.mustReach(c.rollback(c.nodes[1], 0), Done)
		c.mustReach(dryRun, FailedBeforeActivation)
		c.expectRunning(0, "good good good")
	})
}

func TestRollbackOutlastsLeader(t *testing.T) {
	for _, phase := range []Phase{Validating, Activating} {
		withBadVersion(t, func(t *testing.T, c *testCluster) {
			r := c.mustReach(c.rollback(c.nodes[2], 0), phase)
			c.nodes[0].kill()
			c.log.Leader.Store(2)
			c.mustReach(r, Done)
			c.nodes[0].start()
			c.expectRunning(0, "good good good")
		})
	}
}
