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

func TestRollbackNeedsOnlyQuorum(t *testing.T) {
	for reason, impair := range map[string]func(*testNode) (repair func()){
		"cannot store the Raft log": func(n *testNode) func() { return n.stopRaft(diskIsFull) },
		"did not respond in time":   (*testNode).cutOff,
		"cannot load the version": func(n *testNode) func() {
			n.change(func() {
				n.unloadable = []string{"first"}
				n.failureDelay = time.Second // the rollback ends before the node's activation has failed
			})
			return func() { n.change(func() { n.unloadable = nil }) }
		},
	} {
		withCluster(t, func(t *testing.T, c *testCluster) {
			c.mustReach(c.apply("second", 0), Done)
			repair := impair(c.nodes[1])
			start := time.Now()
			r := c.mustReach(c.rollback(c.nodes[2], 0), Done)
			want := []NodeMessage{{"b", reason}}
			if !slices.Equal(r.Unconfirmed, want) || time.Since(start) > 10*time.Second {
				t.Errorf("unconfirmed after %s: %v, want %v", time.Since(start), r.Unconfirmed, want)
			}
			c.expectRunning(0, "first second first")
			if again, err := c.service().Rollback(t.Context(), newWrite(), RollbackRequest{Version: 1}); err != nil || len(again.Unconfirmed) != 1 {
				t.Errorf("a repeated rollback does not name the node that %s: %+v, %v", reason, again, err)
			}
			repair()
			c.expectRunning(maxRetryDelay+2*time.Second, "first first first")
			if status, err := c.service().Status(t.Context()); err != nil || status.Rollout.Unconfirmed != nil {
				t.Errorf("status after the repair: %+v, %v", status.Rollout, err)
			}
		})
	}
}

func TestRollbackOnImpairedNodeIsForwarded(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.mustReach(c.apply("second", 0), Done)
		impaired := c.nodes[1]
		impaired.stopRaft(diskIsFull)
		if _, err := impaired.service.rollbackOrForward(t.Context(), newWrite(), RollbackRequest{Version: 9}); admin.CodeOf(err) != admin.NotFound {
			t.Errorf("an unknown version: %v", err)
		}
		result, err := impaired.service.rollbackOrForward(t.Context(), newWrite(), RollbackRequest{})
		r := c.started(result, err)
		for err == nil && !r.Phase.IsFinal() {
			r, err = impaired.service.awaitOrForward(t.Context(), r.ID, r.Phase)
		}
		if err != nil || r.Phase != Done || r.Actor != "test (forwarded by b) on a" || len(result.Diff.Files) != 1 {
			t.Errorf("got %+v, %+v, %v", r, result.Diff, err)
		}
		c.expectRunning(0, "first second first")
	})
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

func TestApplyNamesImpairedNode(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		repair := c.nodes[1].stopRaft(diskIsFull)
		start := time.Now()
		r := c.mustReach(c.apply("second", time.Second), FailedBeforeActivation)
		if r.Failure != "node b cannot store the Raft log"+skipImpairedHint || time.Since(start) > 5*time.Second {
			t.Errorf("refused after %s: %s", time.Since(start), r.Failure)
		}
		c.expectServed("[first] [first] [first]")

		req := request("second", time.Second)
		req.SkipImpaired = true
		r = c.mustReach(c.started(c.service().Apply(t.Context(), newWrite(), req)), Done)
		if got := fmt.Sprint(r.Skipped, r.Unconfirmed); got != "[b] [{b cannot store the Raft log}]" {
			t.Errorf("skipped and unconfirmed: %s", got)
		}
		for _, n := range c.nodes {
			status, err := n.service.Status(t.Context())
			want := "2 [{a 2 current } {b 1 out_of_sync the node cannot store the Raft log} {c 2 current }]"
			if got := fmt.Sprint(status.Current, status.Nodes); err != nil || got != want || status.Stale != (n.name == "b") {
				t.Errorf("status on %s: %s, stale: %t, %v", n.name, got, status.Stale, err)
			}
			if status.Stale && status.Rollout != nil {
				t.Errorf("node %s shows an outdated rollout as the latest: %+v", n.name, status.Rollout)
			}
		}
		repair()
		c.expectRunning(time.Second, "second second second")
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

func TestVersionLoadsSoonAfterRepair(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		severityOn := func(n *testNode) admin.Severity {
			<-time.After(75 * time.Second)
			return n.service.Problems()[0].Severity
		}
		c.nodes[0].restartUnableToLoad("first")
		if got := severityOn(c.nodes[0]); got != admin.Warning {
			t.Errorf("while others serve, the severity is %s", got)
		}
		c.nodes[1].restartUnableToLoad("first")
		c.nodes[2].restartUnableToLoad("first")
		if got := severityOn(c.nodes[0]); got != admin.Critical {
			t.Errorf("while no node serves, the severity is %s", got)
		}
		for _, n := range c.nodes {
			n.change(func() { n.unloadable = nil })
		}
		c.expectRunning(3*time.Second, "first first first")
	})
}

func TestCanaryRevertsWithoutDecision(t *testing.T) {
	for name, impair := range map[string]func(*testNode) (repair func()){
		"cut off":      (*testNode).cutOff,
		"Raft stopped": func(n *testNode) func() { return n.stopRaft(diskIsFull) },
	} {
		withCluster(t, func(t *testing.T, c *testCluster) {
			c.log.Leader.Store(2)
			r := c.mustReach(c.apply("second", time.Minute), WatchingCanary)
			c.expectRunning(2*leaseDuration, "second first first")
			repair := impair(c.nodes[0])
			c.rollback(c.nodes[2], 0)
			r = c.mustReach(r, RolledBack)
			if len(r.Unconfirmed) != 1 || r.Unconfirmed[0].Node != "a" {
				t.Errorf("%s: unconfirmed: %v", name, r.Unconfirmed)
			}
			c.expectRunning(leaseDuration+time.Second, "first first first")
			repair()
			<-time.After(time.Minute)
			c.expectServed("[first second first] [first] [first]")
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
