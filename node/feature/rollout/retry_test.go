package rollout

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

func TestRetryCompletesUploadOfDeadNode(t *testing.T) {
	for _, phase := range []Phase{StoringFiles, FailedBeforeActivation} {
		withCluster(t, func(t *testing.T, c *testCluster) {
			w := newWrite()
			req := request("second", 0)
			lost := storedRollout{Rollout: Rollout{ID: w.RequestID, Phase: StoringFiles}, UploaderID: "b"}
			lost.Candidate.Digest = req.Digest()
			c.nodes[1].kill()
			if _, err := updateCatalog(t.Context(), c.nodes[1].store, func(c *versionCatalog) error { c.beginRollout(lost); return nil }); err != nil {
				t.Fatal(err)
			}
			c.mustReach(lost.Rollout, phase)
			if r := c.mustReach(c.started(c.service().Apply(t.Context(), w, req)), Done); r.Version != 2 {
				t.Errorf("after %s: version %d, want 2", phase, r.Version)
			}
			c.expectServed("[first second] [first] [first second]")
		})
	}
}

func TestLateRetryDoesNotTakeEffectAgain(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		apply := newWrite()
		rollback := newWrite()
		c.mustReach(c.started(c.service().Apply(t.Context(), apply, request("second", 0))), Done)
		c.mustReach(c.started(c.service().Rollback(t.Context(), rollback, RollbackRequest{})), Done)
		for i := range maxRolloutsKept {
			c.mustReach(c.apply(fmt.Sprint("later ", i), 0), Done)
		}
		if _, err := c.service().Apply(t.Context(), apply, request("second", 0)); admin.CodeOf(err) != admin.Conflict {
			t.Fatalf("repeated apply: %v", err)
		}
		if _, err := c.service().Rollback(t.Context(), rollback, RollbackRequest{}); admin.CodeOf(err) != admin.Conflict {
			t.Errorf("repeated rollback: %v", err)
		}
	})
}
