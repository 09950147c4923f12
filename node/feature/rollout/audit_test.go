package rollout

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

func TestAutomaticRollbackIsAuditedAndFailsTheApply(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		r := c.await(c.apply("second", 10*time.Second), WatchingCanary)
		if result, ended := c.service().ActionResult(ApplyEndpoint.Action, r.ID); ended {
			t.Errorf("a rollout in progress has the result %+v", result)
		}
		last := c.nodes[2]
		last.change(func() { last.unloadable = []string{"second"} })
		c.mustReach(r, RolledBack)
		result, _ := c.service().ActionResult(ApplyEndpoint.Action, r.ID)
		if result.Target != "version 2" || !strings.HasPrefix(result.Failure, "rolled back: ") {
			t.Errorf("got %+v", result)
		}
		if len(c.audited) != 1 || c.audited[0].Target != "version 1" || c.audited[0].Caller.Source != admin.SourceAutomatic {
			t.Errorf("audited %+v", c.audited)
		}
	})
}

func TestAbortSucceedsAndFailsTheApply(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		r := c.await(c.apply("second", MaxCanaryPeriod), WatchingCanary)
		abort := newWrite()
		c.mustReach(c.started(c.service().Rollback(t.Context(), abort, RollbackRequest{})), RolledBack)
		applied, _ := c.service().ActionResult(ApplyEndpoint.Action, r.ID)
		aborted, _ := c.service().ActionResult(RollbackEndpoint.Action, abort.RequestID)
		if applied.Failure == "" || aborted.Failure != "" || aborted.Target != "version 1" || len(c.audited) > 0 {
			t.Errorf("apply: %+v, abort: %+v, audited: %+v", applied, aborted, c.audited)
		}
	})
}
