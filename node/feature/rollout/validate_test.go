package rollout

import (
	"slices"
	"testing"
)

// With one virtual IP, one node has all the traffic.
func TestOutageOnOneNodeRefusesAllButTheReturnToThePreviousVersion(t *testing.T) {
	t.Parallel()
	withCluster(t, func(t *testing.T, c *testCluster) {
		req := request("outage on b", 0)
		req.SkipImpaired = true
		c.mustReach(c.started(c.service().Apply(t.Context(), newWrite(), req)), FailedBeforeActivation)
		req.Force = true
		closing := c.mustReach(c.started(c.service().Apply(t.Context(), newWrite(), req)), Done).Version
		c.mustReach(c.apply("third", 0), Done)

		r := c.mustReach(c.started(c.service().Rollback(t.Context(), newWrite(), RollbackRequest{})), Done)
		if !slices.Contains(r.Warnings, "node b: the version closes port 80") {
			t.Errorf("the rollback does not name what it closes: %q", r.Warnings)
		}

		c.mustReach(c.apply("fourth", 0), Done)
		c.mustReach(c.apply("fifth", 0), Done)
		c.mustReach(c.started(c.service().Rollback(t.Context(), newWrite(), RollbackRequest{Version: closing})), FailedBeforeActivation)
		c.mustReach(c.started(c.service().Rollback(t.Context(), newWrite(), RollbackRequest{Version: closing, Force: true})), Done)
	})
}
