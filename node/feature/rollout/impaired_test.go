package rollout

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
)

func (n *testNode) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// stopRaft keeps all further writes from the node, which reports that it lacks the given capabilities.
func (n *testNode) stopRaft(lacks capability.Set) (repair func()) {
	reconnect := n.log.CutOff(slices.Index(n.nodes, n))
	n.change(func() { n.lacks = lacks })
	return func() {
		n.change(func() { n.lacks = 0 })
		reconnect()
	}
}

// cutOff stops all writes and calls to the node, without the others learning of it.
func (n *testNode) cutOff() (repair func()) {
	restartRaft := n.stopRaft(0)
	n.change(func() { n.isolated = true })
	return func() {
		n.change(func() { n.isolated = false })
		restartRaft()
	}
}

func (n *testNode) hangIfIsolated(ctx context.Context) {
	n.mu.Lock()
	isolated := n.isolated
	n.mu.Unlock()
	if isolated {
		<-ctx.Done()
	}
}

// restartUnableToLoad restarts the node so that it fails to load the texts.
func (n *testNode) restartUnableToLoad(texts ...string) {
	n.kill()
	n.change(func() {
		n.unloadable = texts
		n.lacks = capability.RunsCurrentVersion | capability.ServesClients
		n.text = "none"
	})
	n.start()
}

const diskIsFull = capability.CanStore | capability.FollowsLog

func (c *testCluster) rollback(n *testNode, version int) Rollout {
	c.t.Helper()
	return c.started(n.service.Rollback(c.t.Context(), newWrite(), RollbackRequest{Version: version}))
}

// expectRunning checks the text that each node serves after a while.
func (c *testCluster) expectRunning(after time.Duration, want string) {
	c.t.Helper()
	<-time.After(after)
	c.mu.Lock()
	defer c.mu.Unlock()
	if got := c.nodes[0].text + " " + c.nodes[1].text + " " + c.nodes[2].text; got != want {
		c.t.Errorf("the nodes run %s, want %s", got, want)
	}
}

// A disk can fail between the commit of a command's first write and its application on the node.
func TestCommandOnNodeThatMissesItsOwnWrite(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.mustReach(c.apply("second", 0), Done)
		impaired := c.nodes[1]
		repair := impaired.stopRaft(0)
		if result, err := impaired.service.Apply(t.Context(), newWrite(), request("third", 0)); admin.CodeOf(err) != admin.NoQuorum {
			t.Errorf("apply: %+v, %v", result, err)
		}
		repair()
		c.expectRunning(2*time.Second, "second second second")

		impaired.stopRaft(0)
		r := c.started(impaired.service.rollbackOrForward(t.Context(), newWrite(), RollbackRequest{}))
		if _, err := impaired.service.awaitOrForward(t.Context(), r.ID, r.Phase); err != nil {
			t.Errorf("rollback: %v", err)
		}
	})
}

func TestFailedApplyCanBeRepeatedAtOnce(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.log.Leader.Store(-1)
		abandoned := c.service().newRollout(newWrite(), StoringFiles)
		abandoned.UploaderID = c.service().Cluster.SelfID()
		begin := func(catalog *versionCatalog) error {
			catalog.beginRollout(abandoned)
			return nil
		}
		if _, err := updateCatalog(t.Context(), c.service().Store, begin); err != nil {
			t.Fatal(err)
		}
		r := c.apply("second", 0)
		c.log.Leader.Store(0)
		c.mustReach(r, Done)
	})
}

func TestAwaitFailsOnNodeThatDoesNotFollowLog(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		r := c.mustReach(c.apply("second", MaxCanaryPeriod), WatchingCanary)
		c.nodes[2].stopRaft(diskIsFull)
		if _, err := c.service().AwaitRollout(t.Context(), r.ID, r.Phase); fmt.Sprint(err) != "node c cannot store the Raft log" {
			t.Errorf("got %v", err)
		}
	})
}

func TestFailedLoadIsRetriedWithoutRollout(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.mustReach(c.apply("second", 0), Done)
		n := c.nodes[1]
		n.restartUnableToLoad("second")
		c.expectRunning(time.Minute, "second none second")
		n.change(func() { n.unloadable = nil })
		c.expectRunning(maxRetryDelay+time.Second, "second second second")
	})
}

func TestCorrectionWhenNoNodeCanLoadVersion(t *testing.T) {
	for want, correct := range map[string]func(*testCluster) Rollout{
		"first first first": func(c *testCluster) Rollout { return c.rollback(c.nodes[2], 0) },
		"third third third": func(c *testCluster) Rollout { return c.apply("third", time.Second) },
	} {
		withCluster(t, func(t *testing.T, c *testCluster) {
			c.mustReach(c.apply("second", 0), Done)
			for _, n := range c.nodes {
				n.restartUnableToLoad("second")
				n.change(func() { n.failureDelay = 20 * time.Second }) // a DNS timeout
			}
			<-time.After(time.Minute)
			start := time.Now()
			c.mustReach(correct(c), Done)
			if time.Since(start) > 25*time.Second {
				t.Errorf("the correction took %s, longer than one failing load", time.Since(start))
			}
			c.expectRunning(0, want)
		})
	}
}

// TestCorrectionWhenFailingLoadsAreOutOfStep makes the others' next attempts due just when the late node has validated the correction.
func TestCorrectionWhenFailingLoadsAreOutOfStep(t *testing.T) {
	for late := range 3 {
		withCluster(t, func(t *testing.T, c *testCluster) {
			c.mustReach(c.apply("second", 0), Done)
			for i, n := range c.nodes {
				if i != late {
					n.restartUnableToLoad("second")
				}
			}
			synctest.Wait()
			for _, n := range c.nodes {
				n.change(func() { n.failureDelay = 20 * time.Second })
			}
			<-time.After(4 * time.Second)
			n := c.nodes[late]
			n.change(func() { n.failureDelay = 0 })
			n.restartUnableToLoad("second")
			synctest.Wait()
			n.change(func() { n.failureDelay = 20 * time.Second })
			<-time.After(50 * time.Second)
			start := time.Now()
			c.mustReach(c.apply("third", time.Second), Done)
			if time.Since(start) > 25*time.Second {
				t.Errorf("with node %s late, the correction took %s, longer than one failing load", n.name, time.Since(start))
			}
			c.expectRunning(0, "third third third")
		})
	}
}

func TestCanaryRevertsWhenLeaderCannotCommit(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		r := c.mustReach(c.apply("second", DefaultCanaryPeriod), WatchingCanary)
		c.log.NoQuorum.Store(true)
		c.expectRunning(DefaultCanaryPeriod+leaseDuration+time.Second, "first first first")
		c.log.NoQuorum.Store(false)
		r = c.mustReach(r, RolledBack)
		if !strings.Contains(r.Failure, "reverted") {
			t.Errorf("rolled back because %s", r.Failure)
		}
	})
}

func TestRevertedCanaryFollowsActivation(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.log.Leader.Store(2)
		req := request("second", time.Second)
		req.SkipImpaired = true
		r := c.mustReach(c.started(c.service().Apply(t.Context(), newWrite(), req)), WatchingCanary)
		repair := c.nodes[0].stopRaft(diskIsFull)
		c.mustReach(r, Done)
		c.expectRunning(leaseDuration+time.Second, "first second second")
		repair()
		c.expectRunning(time.Second, "second second second")
	})
}

func TestNodeCutOffDuringActivationReverts(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		r := c.mustReach(c.apply("second", 0), Activating)
		c.nodes[1].cutOff()
		c.expectRunning(time.Second, "second second second")
		c.mustReach(r, RolledBack)
		c.expectRunning(0, "first first first")
	})
}
