package management

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// TestSharedConfigConcurrentRollbacks runs one rollback on each node at once.
func TestSharedConfigConcurrentRollbacks(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 3, "")
	c.start()
	c.mustApply(c.Nodes[0], c.site("good", ""), "--now")
	c.mustApply(c.Nodes[0], c.site("bad", ""), "--now")
	var operators sync.WaitGroup
	for _, n := range c.Nodes {
		operators.Go(func() {
			if out, code := c.config(n, "rollback"); code != 0 || !strings.HasSuffix(out, "version 2 is active\n") {
				t.Errorf("rollback on %s: exit code %d:\n%s", n.Name, code, out)
			}
		})
	}
	operators.Wait()
	c.awaitServed("good")
}

// TestSharedConfigRollbackWithoutLoadableVersion restarts all nodes when none can load the current version, and one cannot load
// the previous version either.
func TestSharedConfigRollbackWithoutLoadableVersion(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 3, "")
	c.start()
	a := c.Nodes[0]
	last := c.Nodes[2]
	for _, n := range c.Nodes {
		harness.WriteTree(t, n.Path("local"), map[string]string{"good.conf": "", "bad.conf": ""})
	}
	c.mustApply(a, c.site("good", "include @local/good.conf;"), "--now")
	c.mustApply(a, c.site("bad", "include @local/bad.conf;"), "--now")
	for _, n := range c.Nodes {
		n.Quit()
		if err := os.Remove(n.Path("local/bad.conf")); err != nil {
			t.Fatal(err)
		}
	}
	harness.WriteTree(t, last.Path("local"), map[string]string{"good.conf": "bogus on;"})
	for _, n := range c.Nodes {
		n.Launch()
		n.MarkUp()
	}
	c.Await("a critical problem and a leader", func() error {
		out, _ := a.Status("-o", "json")
		if !strings.Contains(out, "no node accepts clients") || !strings.Contains(out, `"severity": "critical"`) {
			return errors.New(out)
		}
		if out, code := c.config(a, "rollback", "3"); code != 0 || strings.Count(out, "which cannot load the version") != 3 {
			return errors.New(out)
		}
		return nil
	})
	c.expect(a, 0, fmt.Sprintf("version 2 is active, except on node %s, which cannot load the version", last.Name), "rollback")
	c.expect(a, 1, "--skip-impaired", "apply", "--now", c.site("better", "include @local/good.conf;"))
	c.mustApply(a, "--now", "--skip-impaired", c.site("better", "include @local/good.conf;"))
	harness.WriteTree(t, last.Path("local"), map[string]string{"good.conf": ""})
	c.awaitServed("better")
}

// TestSharedConfigCanaryWithoutLeader freezes all nodes but the canary.
func TestSharedConfigCanaryWithoutLeader(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 3, "")
	c.start()
	r := c.startRollout(c.Nodes[0], c.site("second", ""), time.Hour)
	c.awaitPhase(c.Nodes[0], r, rollout.WatchingCanary)
	i := slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return n.Name == r.Canary })
	canary := c.Nodes[i]
	awaitCanary := func(name string) {
		t.Helper()
		c.Await("version "+name+" on the canary", func() error { return harness.ContainsAll(c.get(canary, "/version"), "200 "+name) })
	}
	awaitCanary("second")
	others := slices.Delete(slices.Clone(c.Nodes), i, i+1)
	for _, n := range others {
		n.Freeze()
	}
	awaitCanary("first")
	for _, n := range others {
		n.Thaw()
	}
	c.AwaitFormed()
	c.awaitPhase(canary, r, rollout.RolledBack)
	c.awaitServed("first")
}
