package rollout

import (
	"encoding/json"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

func conditionalRequest(text string, version int) *ApplyRequest {
	r := request(text, 0)
	r.IfVersion = &version
	return r
}

func TestApplyIfVersion(t *testing.T) {
	withBadVersion(t, func(t *testing.T, c *testCluster) {
		for version, want := range map[int]admin.ErrorCode{-1: admin.BadRequest, 0: admin.PreconditionFailed, 2: admin.PreconditionFailed} {
			for _, text := range []string{"new", "bad"} {
				if _, err := c.service().Apply(t.Context(), newWrite(), conditionalRequest(text, version)); admin.CodeOf(err) != want {
					t.Errorf("%q if version %d: %v, want %s", text, version, err, want)
				}
			}
		}
		w := newWrite()
		for _, n := range c.nodes { // all but the first are retries, which find that the version has changed
			r := c.mustReach(c.started(n.service.Apply(t.Context(), w, conditionalRequest("new", 3))), Done)
			if r.Version != 4 {
				t.Errorf("node %s reports version %d", n.name, r.Version)
			}
		}
		c.expectRunning(0, "new new new")
	})
}

func TestIfVersionZeroMeansNoVersion(t *testing.T) {
	empty := &versionCatalog{}
	if err := empty.requireCurrent(new(0)); err != nil {
		t.Error(err)
	}
	if err := empty.requireCurrent(new(1)); admin.CodeOf(err) != admin.PreconditionFailed {
		t.Errorf("got %v", err)
	}
	if body, _ := json.Marshal(conditionalRequest("a", 0)); !strings.Contains(string(body), `"if_version":0`) {
		t.Errorf("the condition is missing from %s", body)
	}
}

func TestOneOfConcurrentConditionalAppliesWins(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		var winners atomic.Int32
		var all sync.WaitGroup
		for _, n := range c.nodes {
			all.Go(func() {
				for {
					_, err := n.service.Apply(t.Context(), newWrite(), conditionalRequest("from "+n.name, 1))
					if err == nil {
						winners.Add(1)
					}
					if admin.CodeOf(err) != admin.Conflict { // wait for the rollout in progress, as a pipeline would
						return
					}
					<-time.After(time.Second)
				}
			})
		}
		all.Wait()
		if winners.Load() != 1 {
			t.Errorf("%d requests succeeded", winners.Load())
		}
	})
}

func TestConditionalRollbackNeitherAbortsNorJoins(t *testing.T) {
	withBadVersion(t, func(t *testing.T, c *testCluster) {
		rollback := func(ifVersion int) (Result, error) {
			return c.nodes[1].service.Rollback(t.Context(), newWrite(), RollbackRequest{IfVersion: &ifVersion})
		}
		c.mustReach(c.apply("colleague's", MaxCanaryPeriod), WatchingCanary)
		if _, err := rollback(3); admin.CodeOf(err) != admin.Conflict {
			t.Errorf("during a rollout: %v", err)
		}
		c.mustReach(c.rollback(c.nodes[2], 0), RolledBack)
		c.mustReach(c.started(rollback(3)), Done)
		if _, err := rollback(3); admin.CodeOf(err) != admin.PreconditionFailed {
			t.Errorf("a repeat: %v", err)
		}
		c.expectRunning(0, "good good good")
	})
}
