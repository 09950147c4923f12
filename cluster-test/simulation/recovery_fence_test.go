package simulation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// recoveryRun is a cluster whose first node survives the loss of the quorum.
type recoveryRun struct {
	*nodetest.Cluster
	survivor *nodetest.Node
	old      []*nodetest.Node // the majority
	heal     func()
}

// runRecovery cuts the first nodes off, and calls test once they have lost their leader.
func runRecovery(t *testing.T, survivors, nodes int, test func(r *recoveryRun)) {
	t.Parallel()
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		c.Start(upstreamOfNewBackend(c, "base"))
		r := &recoveryRun{Cluster: c, survivor: c.Nodes[0], old: c.Nodes[survivors:], heal: c.Partition(c.Nodes[:survivors]...)}
		time.Sleep(6 * time.Second)
		test(r)
	})
}

func (r *recoveryRun) recoverOn(n *nodetest.Node) {
	r.T.Helper()
	n.MustRun("cluster", "recover", "--cluster-id", readNodeStatus(r.Cluster, n).Cluster.ID)
}

func (r *recoveryRun) add(n *nodetest.Node, backend string) {
	r.T.Helper()
	addAppServer(r.Cluster, n, r.AddBackend(backend).Addr)
}

// awaitReunion checks that all nodes end up healthy, with one log that has only the added server "kept".
func (r *recoveryRun) awaitReunion(epoch uint32) {
	r.T.Helper()
	r.AwaitWithin(10*time.Second, "one epoch", func() error {
		for _, n := range r.Running() {
			if got := readNodeStatus(r.Cluster, n).Cluster.Epoch; got != epoch {
				return fmt.Errorf("%s has epoch %d, want %d", n, got, epoch)
			}
		}
		return nil
	})
	r.AwaitBackends("base kept")
	r.add(r.old[0], "later")
	r.AwaitBackends("base kept later")
	for _, n := range r.Running() {
		awaitExactProblems(r.Cluster, n)
	}
}

func (r *recoveryRun) awaitEpochProblem(n *nodetest.Node, cause string) {
	r.T.Helper()
	r.Await("a critical problem on "+n.Name, func() error {
		p := findHealthProblem(r.Cluster, n, "epoch_mismatch")
		if p == nil || p.Severity != admin.Critical || !strings.Contains(p.Cause, cause) {
			return fmt.Errorf("got %+v", p)
		}
		return nil
	})
}

func TestRecoveryFencesRestartedMajority(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runRecovery(t, 1, 3, func(r *recoveryRun) {
		for _, n := range r.old {
			n.Kill()
		}
		r.recoverOn(r.survivor)
		r.add(r.survivor, "kept")
		for _, n := range r.old {
			n.Start()
		}
		time.Sleep(5 * time.Second)
		r.add(r.old[0], "lost")
		r.heal()
		r.awaitReunion(1)
	})
}

func TestRecoveryFencesHigherTermAndLongerLog(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runRecovery(t, 2, 5, func(r *recoveryRun) {
		for port := range 40 {
			addAppServer(r.Cluster, r.old[0], fmt.Sprint("192.0.2.1:", 1+port), "down")
		}
		for range 3 {
			r.old[0].MustRun("cluster", "transfer")
		}
		r.recoverOn(r.survivor)
		r.add(r.survivor, "kept")
		r.heal()
		r.awaitReunion(1)
		for _, n := range r.Nodes {
			if history := n.MustRun("upstream", "history"); strings.Contains(history, "192.0.2.1") {
				r.T.Errorf("%s lists discarded changes:\n%s", n, history)
			}
		}
		r.Await("the applied indexes of the new log", func() error {
			list, err := r.survivor.Client().Members(r.T.Context())
			for _, m := range list {
				if m.Applied != list[0].Applied {
					return fmt.Errorf("got %+v", list)
				}
			}
			return err
		})
	})
}

func TestRecoveryFencesAfterCrashBeforeCommit(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runRecovery(t, 1, 3, func(r *recoveryRun) {
		r.add(r.old[0], "lost")
		r.old[0].MustRun("cluster", "remove", r.survivor.Name)
		r.old[0].MustRun("cluster", "keys", "rotate", "gossip")
		time.Sleep(10 * time.Second)
		r.survivor.Kill()
		r.survivor.WriteFile("data/recover.json", `{"epoch":1}`) // the command's first step
		r.heal()
		r.survivor.Start()
		time.Sleep(3 * time.Second)
		r.add(r.survivor, "kept")
		r.awaitReunion(1)
	})
}

func TestRecoveryFencesNodesThatJoinedEitherSide(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runRecovery(t, 1, 3, func(r *recoveryRun) {
		r.recoverOn(r.survivor)
		r.add(r.survivor, "kept")
		joinsNew := r.AddNode()
		joinsOld := r.AddNode()
		heal := r.Partition(r.survivor, joinsNew)
		r.heal()
		joinsNew.Start()
		joinsOld.Start()
		r.add(joinsOld, "lost")
		r.Await("the recovered state", func() error { return joinsNew.CheckBackends("base kept") })
		heal()
		r.awaitReunion(1)
	})
}

func TestRecoveryFencesOverOneWayLink(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	for name, calls := range map[string]simhost.Calls{"inbound": simhost.Receive, "outbound": simhost.Send} {
		t.Run(name, func(t *testing.T) {
			runRecovery(t, 1, 3, func(r *recoveryRun) {
				r.recoverOn(r.survivor)
				r.add(r.survivor, "kept")
				repair := r.survivor.Inject(simhost.Fault{Calls: calls, Protocol: "tcp", Port: nodetest.RaftPort, Hang: true})
				r.heal()
				time.Sleep(5 * time.Second)
				if _, err := r.old[0].Client().AddServer(r.T.Context(), "app", servers.AddServerRequest{Server: "192.0.2.1:1"}); err == nil {
					r.T.Error("the old majority has acknowledged a change")
				}
				r.awaitEpochProblem(r.old[0], "epoch 1")
				repair()
				r.awaitReunion(1)
			})
		})
	}
}

func TestRecoveryOnTwoNodesIsCriticalUntilRepeated(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runRecovery(t, 1, 3, func(r *recoveryRun) {
		rival := r.old[0]
		r.old[1].Kill()
		time.Sleep(4 * time.Second)
		r.recoverOn(r.survivor)
		r.recoverOn(rival)
		r.add(r.survivor, "kept")
		r.add(rival, "lost")
		rival.Kill()
		r.heal()
		rival.Start()
		r.awaitEpochProblem(r.survivor, "recovered separately")
		r.awaitEpochProblem(rival, "recovered separately")
		r.Must(r.survivor.CheckBackends("base kept"))
		r.Must(rival.CheckBackends("base lost"))

		r.recoverOn(r.survivor)
		r.old[1].Start() // has missed both recoveries
		r.awaitReunion(2)
	})
}
