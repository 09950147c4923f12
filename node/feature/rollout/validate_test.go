package rollout

import "testing"

// With one virtual IP, one node has all the traffic.
func TestOutageOnOneNodeRefusesRollback(t *testing.T) {
	t.Parallel()
	withCluster(t, func(t *testing.T, c *testCluster) {
		req := request("outage on b", 0)
		req.SkipImpaired = true
		c.mustReach(c.started(c.service().Apply(t.Context(), newWrite(), req)), FailedBeforeActivation)
		req.Force = true
		c.mustReach(c.started(c.service().Apply(t.Context(), newWrite(), req)), Done)
		c.mustReach(c.apply("third", 0), Done)
		c.mustReach(c.started(c.service().Rollback(t.Context(), newWrite(), RollbackRequest{})), FailedBeforeActivation)
		c.mustReach(c.started(c.service().Rollback(t.Context(), newWrite(), RollbackRequest{Force: true})), Done)
	})
}
