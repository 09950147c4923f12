package simulation

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/simhost"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const (
	checkProgram = "/usr/local/bin/check"
	failingCheck = "failing a local check"
)

// checkedSite is a pair whose virtual IP prefers the node first, or that node alone.
type checkedSite struct{ readinessSite }

func runCheckedSite(t *testing.T, nodes int, params string, test func(s *checkedSite, standby *nodetest.Node)) {
	t.Helper()
	t.Parallel()
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		if nodes == 0 {
			c.AddNode()
		}
		s := &checkedSite{readinessSite{Cluster: c, first: c.Nodes[0]}}
		c.ClusterLines = addressLine + " prefer=n1;"
		for _, n := range c.Nodes {
			s.pass(n)
			n.MainConf = "local_check " + checkProgram + " " + params + ";"
			n.HTTP = "server { listen 81; location / { ready; } location /metrics { metrics; } }"
			n.WriteConf()
			n.Launch()
			time.Sleep(1700 * time.Millisecond) // so that the checks do not run at the same moments
		}
		if nodes > 0 {
			c.AwaitFormed()
			time.Sleep(8 * time.Second)
			s.checkHolder(s.first)
		}
		test(s, c.Nodes[len(c.Nodes)-1])
	})
}

func (s *checkedSite) pass(nodes ...*nodetest.Node) {
	for _, n := range nodes {
		n.InstallHook(checkProgram, func(context.Context, []string) (string, error) { return "active", nil })
	}
}

func (s *checkedSite) fail(nodes ...*nodetest.Node) {
	for _, n := range nodes {
		n.InstallHook(checkProgram, func(context.Context, []string) (string, error) {
			return "in\x1bactive\nnow", errors.New("exit status 3")
		})
	}
}

func (s *checkedSite) checkHolder(want *nodetest.Node) {
	s.T.Helper()
	if got := s.Holder(nodetest.VirtualIP); got != want {
		s.T.Fatalf("%s holds the address, want %s", got, want)
	}
}

// checkNeverReady polls for a while.
func (s *checkedSite) checkNeverReady(n *nodetest.Node, period time.Duration) {
	s.T.Helper()
	for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if strings.TrimSpace(s.readiness(n)) == "ready" || s.Holder(nodetest.VirtualIP) == n {
			s.T.Fatalf("%s takes traffic", n)
		}
	}
}

func (s *checkedSite) reload(n *nodetest.Node, main string) {
	n.MainConf = main
	n.WriteConf()
	n.MustRun("-s", "reload")
}

func (s *checkedSite) awaitMetric(want string) {
	s.T.Helper()
	s.Await(want, func() error {
		if got := s.Get(s.first.Addr.String()+":81", "/metrics"); !strings.Contains(got, want) {
			return fmt.Errorf("the metrics are %s", got)
		}
		return nil
	})
}

func TestLocalCheckMovesTraffic(t *testing.T) {
	testtier.Slow(t)
	runCheckedSite(t, 2, "", func(s *checkedSite, standby *nodetest.Node) {
		const cause = `exit status 3: "in\x1bactive\nnow"`
		s.awaitMetric(`weir_local_check_up{check="check"} 1`)
		s.fail(s.first)
		s.awaitMove(8*time.Second, s.first)
		s.awaitReadiness(time.Second, s.first, failingCheck)
		s.awaitOutput(cause, "status")
		s.awaitOutput("repair what the local check tests", "status")
		s.awaitOutput(failingCheck+" (check: "+cause, "cluster", "failover")
		s.awaitMetric(`weir_local_check_up{check="check"} 0`)
		s.first.AwaitLog("fails: " + cause)
		if _, out := standby.Run("status"); !strings.Contains(out, cause) {
			s.T.Fatalf("the status on the other node is:\n%s", out)
		}
		if code, out := standby.Run("node", "drain"); code == 0 || !strings.Contains(out, failingCheck) {
			s.T.Fatalf("the drain exits with %d:\n%s", code, out)
		}

		for _, line := range []string{"", " interval=1s", " edited"} {
			s.reload(s.first, "local_check "+checkProgram+line+";")
			s.checkNeverReady(s.first, 3*time.Second)
		}

		s.pass(s.first)
		s.awaitReadiness(5*time.Second, s.first, "ready")
		s.awaitMove(7*time.Second, standby)
	})
}

func TestLocalCheckFailingOnAllNodesMovesNothing(t *testing.T) {
	testtier.Slow(t)
	runCheckedSite(t, 2, "interval=10s", func(s *checkedSite, standby *nodetest.Node) {
		// The first change falls between the runs of the two nodes in one round, and outside of them in the other.
		for range 2 {
			s.fail(s.Nodes...)
			time.Sleep(40 * time.Second)
			s.awaitOutput("fails on node n2", "status")
			s.pass(s.Nodes...)
			time.Sleep(45 * time.Second)
		}
		s.checkNoneWithdrew()
		if strings.Contains(s.first.Log(), "released") {
			s.T.Fatal("the address has moved")
		}
	})
}

func TestLocalCheckFailingOnSecondNodeKeepsAddress(t *testing.T) {
	testtier.Slow(t)
	runCheckedSite(t, 2, "", func(s *checkedSite, standby *nodetest.Node) {
		s.fail(s.first)
		s.awaitMove(8*time.Second, s.first)
		s.fail(standby)
		s.awaitReadiness(6*time.Second, s.first, "ready")
		time.Sleep(20 * time.Second)
		s.checkHolder(standby)
		if out := standby.MustRun("node", "drain"); !strings.Contains(out, failingCheck) {
			s.T.Fatalf("the drain does not warn:\n%s", out)
		}
		s.checkHolder(s.first)
	})
}

func TestLocalCheckRefusesDrainBeforeSuccessorWithdraws(t *testing.T) {
	testtier.Slow(t)
	runCheckedSite(t, 2, "interval=20s fails=1", func(s *checkedSite, standby *nodetest.Node) {
		s.fail(standby)
		standby.AwaitLog("fails: exit status 3")
		time.Sleep(time.Second)
		s.awaitReadiness(time.Second, standby, "ready")
		if code, out := s.first.Run("node", "drain"); code == 0 || !strings.Contains(out, failingCheck) {
			s.T.Fatalf("the drain exits with %d:\n%s", code, out)
		}
	})
}

func TestLocalCheckThatHangsOrCannotStart(t *testing.T) {
	testtier.Slow(t)
	runCheckedSite(t, 2, "", func(s *checkedSite, standby *nodetest.Node) {
		s.first.Inject(simhost.Fault{Calls: simhost.RunHook, Hang: true})
		s.awaitMove(19*time.Second, s.first)
		s.awaitOutput("killed after 5s", "status")
		s.reload(s.first, "local_check /missing;")
		s.awaitOutput(`local check "missing"`, "status")
		s.checkNeverReady(s.first, 7*time.Second)
		s.reload(s.first, "")
		s.awaitMove(7*time.Second, standby)
	})
}

func TestLocalCheckPrecedesTrafficAtStart(t *testing.T) {
	testtier.Slow(t)
	runCheckedSite(t, 2, "timeout=1h", func(s *checkedSite, standby *nodetest.Node) {
		s.fail(s.first)
		for _, delay := range []time.Duration{time.Millisecond, 6 * time.Second, time.Hour} {
			s.first.Quit()
			s.awaitMove(5*time.Second, s.first)
			repair := s.first.Inject(simhost.Fault{Calls: simhost.RunHook, Delay: delay})
			s.first.Launch()
			s.checkNeverReady(s.first, 12*time.Second)
			s.awaitReadiness(time.Second, s.first, failingCheck)
			repair()
		}
		standby.Kill()
		s.awaitMove(10*time.Second, standby)
	})
}

func TestLocalCheckOnStandaloneNodeOnlyReports(t *testing.T) {
	testtier.Slow(t)
	runCheckedSite(t, 0, "--password=0123456789", func(s *checkedSite, _ *nodetest.Node) {
		s.first.InstallHook(checkProgram, func(_ context.Context, args []string) (string, error) { return args[0], errors.New("exit status 2") })
		time.Sleep(15 * time.Second)
		s.awaitOutput(`exit status 2: "--password=(hidden)"`, "status")
		s.awaitReadiness(time.Second, s.first, "ready")
	})
}
