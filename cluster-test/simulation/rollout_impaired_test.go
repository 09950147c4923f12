package simulation

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rollout"
)

func TestRollbackNeedsOnlyQuorum(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for reason, impair := range map[string]func(*rolloutSite, *nodetest.Node) (repair func()){
		"cannot store the Raft log":              (*rolloutSite).fillDisk,
		"did not respond in time|is unreachable": (*rolloutSite).partition,
		"cannot load the version": func(s *rolloutSite, n *nodetest.Node) func() {
			s.breakDNS(n, "first")
			// The rollback ends before the node's activation has failed.
			speedUp := n.Inject(simhost.Fault{Calls: simhost.Send, Port: 53, Delay: 500 * time.Millisecond})
			return func() {
				speedUp()
				s.repairDNS(n)
			}
		},
	} {
		nodetest.Run(t, 3, func(c *nodetest.Cluster) {
			s := startRolloutSite(c, "first", "second")
			repair := impair(s, s.follower)
			start := time.Now()
			r := s.await(s.started(s.rollBack(s.leader, rollout.RollbackRequest{})), rollout.Done)
			want := regexp.MustCompile(`^\[{` + s.follower.Name + ` (` + reason + `)}]$`)
			if !want.MatchString(fmt.Sprint(r.Unconfirmed)) || time.Since(start) > 10*time.Second {
				c.T.Errorf("unconfirmed after %v: %v, want %v", time.Since(start), r.Unconfirmed, want)
			}
			s.expectServing("first", 0, c.Others(s.follower)...)
			s.expectServing("second", 0, s.follower)
			if again, err := s.rollBack(s.leader, rollout.RollbackRequest{Version: 1}); err != nil || len(again.Unconfirmed) != 1 {
				c.T.Errorf("a repeated rollback does not name the node that %s: %+v, %v", reason, again, err)
			}
			repair()
			c.AwaitFormed()
			s.expectServing("first", rolloutRetryLimit, c.Nodes...)
			awaitCondition(c, "the status to confirm all nodes", func() bool {
				status, err := s.leader.Client().ConfigStatus(c.T.Context())
				return err == nil && status.Rollout.Unconfirmed == nil
			})
		})
	}
}

func TestRollbackOnImpairedNodeIsForwarded(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		s := startRolloutSite(c, "first", "second")
		repair := s.fillDisk(s.follower)
		if _, err := s.rollBack(s.follower, rollout.RollbackRequest{Version: 9}); admin.CodeOf(err) != admin.NotFound {
			c.T.Errorf("an unknown version: %v", err)
		}
		result, err := s.rollBack(s.follower, rollout.RollbackRequest{})
		r := s.awaitOn(s.follower, s.started(result, err), rollout.Done)
		if !strings.Contains(r.Actor, " (forwarded by "+s.follower.Name+") on n") || len(result.Diff.Files) != 1 {
			c.T.Errorf("got %+v with %+v", r, result.Diff)
		}
		s.expectServing("first", 0, c.Others(s.follower)...)
		s.expectServing("second", 0, s.follower)

		// The condition holds only in the node's stale state.
		_, err = s.rollBack(s.follower, rollout.RollbackRequest{Version: 2, IfVersion: new(2)})
		if admin.CodeOf(err) != admin.PreconditionFailed {
			c.T.Errorf("a conditional rollback: %v", err)
		}
		repair()
		s.expectServing("first", rolloutRetryLimit, c.Nodes...)
	})
}

func TestApplyNamesImpairedNode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		s := startRolloutSite(c, "first")
		impaired := s.follower.Name
		repair := s.fillDisk(s.follower)
		start := time.Now()
		request := s.request("second", time.Second)
		r := s.await(s.apply(request), rollout.FailedBeforeActivation)
		want := "node " + impaired + " cannot store the Raft log (use --skip-impaired to go on without impaired nodes)"
		if r.Failure != want || time.Since(start) > 5*time.Second {
			c.T.Errorf("refused after %v: %s", time.Since(start), r.Failure)
		}
		s.expectLoaded("1", c.Nodes...)

		request.SkipImpaired = true
		r = s.await(s.apply(request), rollout.Done)
		if got := fmt.Sprint(r.Skipped, r.Unconfirmed); got != fmt.Sprintf("[%[1]s] [{%[1]s cannot store the Raft log}]", impaired) {
			c.T.Errorf("skipped and unconfirmed: %s", got)
		}
		want = strings.Replace("2 [{n1 2 current } {n2 2 current } {n3 2 current }]",
			impaired+" 2 current ", impaired+" 1 out_of_sync the node cannot store the Raft log", 1)
		for _, n := range c.Nodes {
			status, err := n.Client().ConfigStatus(c.T.Context())
			c.Must(err)
			if got := fmt.Sprint(status.Current, status.Nodes); got != want || status.Stale != (n == s.follower) {
				c.T.Errorf("the status on %s is %s, stale: %t", n, got, status.Stale)
			}
			if status.Stale && status.Rollout != nil {
				c.T.Errorf("%s shows an outdated rollout as the latest: %+v", n, status.Rollout)
			}
		}
		repair()
		s.expectServing("second", rolloutRetryLimit, c.Nodes...)
	})
}

func TestCanaryRevertsWithoutDecision(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, impair := range map[string]func(*rolloutSite, *nodetest.Node) (repair func()){
		"partition": (*rolloutSite).partition,
		"full disk": func(_ *rolloutSite, n *nodetest.Node) func() { return n.Disk.Fill() },
	} {
		nodetest.Run(t, 3, func(c *nodetest.Cluster) {
			s := startRolloutSite(c, "first")
			r := s.startWatch("second", time.Minute)
			time.Sleep(rolloutLeaseLimit)
			s.expectServing("second", 0, s.follower)
			repair := impair(s, s.follower)
			s.started(s.rollBack(s.leader, rollout.RollbackRequest{}))
			r = s.await(r, rollout.RolledBack)
			if len(r.Unconfirmed) != 1 || r.Unconfirmed[0].Node != s.follower.Name {
				c.T.Errorf("%s: unconfirmed: %v", name, r.Unconfirmed)
			}
			s.expectServing("first", rolloutLeaseLimit, c.Nodes...)
			repair()
			index := readNodeStatus(c, s.leader).Applied
			awaitCondition(c, "the canary to catch up", func() bool { return readNodeStatus(c, s.follower).Applied >= index })
			time.Sleep(time.Second)
			s.expectLoaded("1 2 1", s.follower)
			s.expectLoaded("1", c.Others(s.follower)...)
		})
	}
}

func TestCanaryRevertsWithoutQuorum(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		s := startRolloutSite(c, "first")
		r := s.startWatch("broken", rollout.DefaultCanaryPeriod)
		others := c.Others(s.follower)
		for _, n := range others {
			n.Kill()
		}
		for range 30 {
			s.follower.Get("/")
		}
		s.expectServing("first", 2*time.Second, s.follower) // because of the errors, before its lease expires
		s.expectLoaded("1", others...)
		for _, n := range others {
			n.Launch()
		}
		c.AwaitFormed()
		s.awaitOn(c.Leader(), r, rollout.RolledBack)
		s.expectLoaded("1 2 1", s.follower)
	})
}

func TestAutomaticRollbackIsAuditedAndFailsTheApply(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		s := startRolloutSite(c, "first")
		r := s.startWatch("second", 2*time.Second)
		expectAuditLog(c, s.leader, "config.apply", "version 1 succeeded", " unknown")
		s.breakDNS(s.leader, "second")
		s.await(r, rollout.RolledBack)
		expectAuditLog(c, s.leader, "config", "version 1 succeeded", "version 2 failed", "version 1 succeeded")
		entries := readAuditLog(c, s.leader, "config")
		if !strings.HasPrefix(entries[1].Error, "rolled back: ") || entries[2].Source != admin.SourceAutomatic {
			c.T.Errorf("the entries are %+v", entries)
		}
	})
}

func TestAbortSucceedsAndFailsTheApply(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		s := startRolloutSite(c, "first")
		s.startWatch("second", rollout.MaxCanaryPeriod)
		s.await(s.started(s.rollBack(s.leader, rollout.RollbackRequest{})), rollout.RolledBack)
		s.expectLoaded("1 2 1", s.follower)
		s.expectLoaded("1", c.Others(s.follower)...)
		expectAuditLog(c, s.leader, "config.apply", "version 1 succeeded", "version 2 failed")
		expectAuditLog(c, s.leader, "config.rollback", "version 1 succeeded")
	})
}

func TestVersionLoadsSoonAfterRepair(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		s := startRolloutSite(c, "first")
		restartWithoutDNS := func(want admin.Severity, nodes ...*nodetest.Node) {
			for _, n := range nodes {
				n.Stop()
				s.breakDNS(n, "first")
				n.Start()
			}
			time.Sleep(9 * time.Second) // the delay between attempts grows
			if p := findHealthProblem(c, s.follower, rollout.KindConfigVersionNotActive); p == nil || p.Severity != want {
				c.T.Errorf("after the restart of %v the problem is %+v, want the severity %s", nodes, p, want)
			}
		}
		restartWithoutDNS(admin.Warning, s.follower)
		restartWithoutDNS(admin.Critical, c.Others(s.follower)...)
		for _, n := range c.Nodes {
			s.repairDNS(n)
		}
		s.expectServing("first", 3*time.Second, c.Nodes...)
	})
}
