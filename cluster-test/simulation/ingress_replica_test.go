package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// tryWrite makes a change, and reports whether it was acknowledged.
func (s *statefulSet) tryWrite(ordinal int) bool {
	name := fmt.Sprint("write-", time.Now().UnixMilli(), "-", len(s.writes))
	exitCode, _ := s.pods[ordinal].Run("token", "create", name, "--role", "viewer")
	if exitCode == 0 {
		s.writes = append(s.writes, name)
	}
	return exitCode == 0
}

// awaitOneCluster waits until exactly the pods are members, are healthy, and have all changes, including a new one.
func (s *statefulSet) awaitOneCluster() {
	s.T.Helper()
	began := time.Now()
	s.AwaitOnAll("one healthy cluster", func(n *nodetest.Node) error {
		s.startContainers()
		status, err := n.Client().Status(s.T.Context())
		if err != nil {
			return err
		}
		total, alive := countMembers(s.Cluster, n)
		if voters := status.Cluster.Voters; total != s.size || alive != s.size || voters != s.size-1+s.size%2 {
			return fmt.Errorf("%d of %d members are alive, and %d vote", alive, total, voters)
		}
		if _, out := n.Run("status"); !strings.Contains(out, ": healthy") {
			return fmt.Errorf("the status is %s", out)
		}
		return checkRoutes(n)
	})
	if len(s.Running()) != s.size {
		s.T.Fatalf("only %v are running", s.Running())
	}
	s.T.Logf("%d pods are one healthy cluster after %v", s.size, time.Since(began).Round(time.Second))
	if !s.tryWrite(s.size - 1) {
		s.T.Fatal("the cluster accepts no change")
	}
	s.AwaitOnAll("all changes", func(n *nodetest.Node) error {
		_, out := n.Run("token", "list")
		if slices.ContainsFunc(s.writes, func(name string) bool { return !strings.Contains(out, name) }) {
			return fmt.Errorf("want %v, got %s", s.writes, out)
		}
		return nil
	})
}

func isReplicaReady(n *nodetest.Node) bool { return strings.HasPrefix(n.Get("/healthz"), "ready") }

func checkRoutes(n *nodetest.Node) error {
	if got := n.Get("/"); got != "web" || !isReplicaReady(n) {
		return fmt.Errorf("it responds with %q, and to the probe with %q", got, n.Get("/healthz"))
	}
	return nil
}

// expectReadyFor checks that all running pods stay ready.
func (s *statefulSet) expectReadyFor(period time.Duration) {
	s.T.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(time.Second) {
		for _, n := range s.Running() {
			if !isReplicaReady(n) {
				s.T.Fatalf("%s is not ready: %s", n, n.Get("/healthz"))
			}
		}
	}
}

func TestReplicasLoseVolumes(t *testing.T) {
	testtier.Slow(t)
	runStatefulSet(t, func(s *statefulSet) {
		for _, lost := range [][]int{{1}, {0, 2}, {0, 1, 2}} {
			s.loseVolumes(lost...)
			if len(lost) == s.size {
				s.writes = nil
			}
			s.scale(3)
			s.awaitOneCluster()
		}
	})
}

func TestReplicasScale(t *testing.T) {
	testtier.Slow(t)
	runStatefulSet(t, func(s *statefulSet) {
		for _, size := range []int{5, 3, 5, 2, 3, 1, 5} {
			s.scale(size)
			s.awaitOneCluster()
		}
	})
}

func TestReplicasWithOldClaimsFormNoQuorum(t *testing.T) {
	testtier.Slow(t)
	runStatefulSet(t, func(s *statefulSet) {
		s.scale(1)
		s.awaitOneCluster()
		s.resize(5)
		heal := s.Partition(s.pods[0])
		s.startContainers()
		s.AwaitOnAll("routing", checkRoutes)
		s.expectReadyFor(30 * time.Second)
		for ordinal := range s.size {
			if got := s.tryWrite(ordinal); got != (ordinal == 0) {
				s.T.Errorf("pod %d has acknowledged a change: %v", ordinal, got)
			}
		}
		heal()
		s.awaitOneCluster()
	})
}

func TestReplicasRecoverFromOldClaims(t *testing.T) {
	testtier.Slow(t)
	runStatefulSet(t, func(s *statefulSet) {
		s.scale(1)
		s.awaitOneCluster()
		s.writes = s.writes[:1]
		s.loseVolumes(0)
		s.scale(3)
		s.awaitOneCluster()
	})
}

func TestReplicasWithClaimsOfFormerClusterJoin(t *testing.T) {
	testtier.Slow(t)
	runStatefulSet(t, func(s *statefulSet) {
		s.loseVolumes(0)
		s.writes = nil
		s.scale(1)
		s.awaitOneCluster()
		s.scale(3)
		s.awaitOneCluster()
	})
}

func TestReplicasWaitForNewestCopy(t *testing.T) {
	testtier.Slow(t)
	runStatefulSet(t, func(s *statefulSet) {
		heal := s.Partition(s.pods[0])
		time.Sleep(5 * time.Second)
		if !s.tryWrite(1) {
			s.T.Fatal("the majority accepts no change")
		}
		s.loseVolumes(1)
		s.resize(3)
		healLast := s.Partition(s.pods[2])
		heal()
		s.startContainers()
		s.AwaitOnAll("routing without a quorum", checkRoutes)
		s.expectReadyFor(30 * time.Second)
		if p := findHealthProblem(s.Cluster, s.pods[0], "ingress_membership"); p == nil || !strings.Contains(p.Cause, "weir-2") {
			s.T.Errorf("got the problem %+v, want one that names the silent pod", p)
		}
		healLast()
		s.awaitOneCluster()
	})
}

func TestRemovedReplicaRejoins(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	runStatefulSet(t, func(s *statefulSet) {
		s.pods[0].MustRun("cluster", "remove", "weir-2")
		s.pods[2].AwaitLog("exits to get a new one")
		s.awaitOneCluster()
	})
}

func TestReplicasKeepSecretUsable(t *testing.T) {
	testtier.Slow(t)
	runStatefulSet(t, func(s *statefulSet) {
		s.emptySecret()
		time.Sleep(6 * time.Second)
		s.scale(4)
		s.awaitOneCluster()
		s.pods[0].MustRun("cluster", "keys", "rotate", "secret")
		s.pods[0].AwaitLog("the cluster secret was rotated")
		time.Sleep(6 * time.Second)
		s.scale(5)
		s.awaitOneCluster()
	})
}

// TestReplicasSurviveOverlappingChanges does not wait for the cluster between changes. The first pod keeps its volume.
func TestReplicasSurviveOverlappingChanges(t *testing.T) {
	testtier.Slow(t)
	runStatefulSet(t, func(s *statefulSet) {
		for range 8 {
			some := rand.Perm(s.size)[:rand.IntN(s.size+1)]
			lost := slices.DeleteFunc(slices.Clone(some), func(ordinal int) bool { return ordinal == 0 || rand.IntN(2) == 0 })
			size := 1 + rand.IntN(5)
			pause := time.Second + rand.N(12*time.Second)
			s.T.Logf("replace %v, with the volumes of %v; scale to %d; wait %v", some, lost, size, pause)
			s.loseVolumes(lost...)
			s.deletePods(slices.DeleteFunc(some, func(ordinal int) bool { return slices.Contains(lost, ordinal) })...)
			s.scale(size)
			time.Sleep(pause)
		}
		s.awaitOneCluster()
	})
}

func TestImpairedReplicaGivesUpTraffic(t *testing.T) {
	testtier.Slow(t)
	runStatefulSet(t, func(s *statefulSet) {
		for i, test := range []struct {
			target *simhost.Machine
			reason string
		}{{s.apiServer, "is cut off from the Kubernetes API server"}, {s.backend.Machine, "is unable to reach an upstream"}} {
			repair := test.target.Inject(simhost.Fault{Calls: simhost.Traffic, Hang: true})
			s.pods[i].Get("/")
			s.expectReadyFor(50 * time.Second)
			repair()
			s.expectReadyFor(30 * time.Second)

			repair = test.target.Inject(simhost.Fault{Calls: simhost.Traffic, Peer: s.pods[i].Machine, Hang: true})
			s.pods[i].Get("/")
			s.AwaitWithin(20*time.Second, "the withdrawal", func() error {
				_, out := s.pods[2].Run("status")
				if isReplicaReady(s.pods[i]) || !strings.Contains(out, fmt.Sprintf("weir-%d takes no traffic", i)) || !strings.Contains(out, test.reason) {
					return fmt.Errorf("the status is %s", out)
				}
				return nil
			})
			s.Must(checkRoutes(s.pods[2]))
			repair()
			s.awaitOneCluster()
		}
	})
}
