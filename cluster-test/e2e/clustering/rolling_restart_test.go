package clustering

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/lifecycle"
)

// awaitCallsAccepted waits until every node accepts the node's upgrade requests. Nodes register a moment after the cluster
// forms.
func awaitCallsAccepted(n *harness.Node) {
	c := n.Cluster
	c.T.Helper()
	c.Await("all nodes to accept the calls of "+n.Name, func() error {
		members, err := n.Client().Members(c.T.Context())
		for _, m := range members {
			_, checkErr := n.Client().UpgradeNode(c.T.Context(), m.ID, lifecycle.UpgradeRequest{Check: true})
			err = errors.Join(err, checkErr)
		}
		return err
	})
}

// awaitDraining waits until another node reports the wanted drain state for the last node.
func awaitDraining(c *harness.Cluster, want bool) {
	c.T.Helper()
	last := c.Nodes[len(c.Nodes)-1]
	c.Await(fmt.Sprintf("%s drains: %v", last.Name, want), func() error {
		list, err := c.Nodes[0].Client().Members(c.T.Context())
		for _, m := range list {
			if m.Name == last.Name && (m.Draining != want || m.Ready == want) {
				err = fmt.Errorf("it is %+v", m)
			}
		}
		return err
	})
}

// TestRollingRestart drains and undrains a node, then restarts all nodes in sequence under load. No request or session
// may be lost.
func TestRollingRestart(t *testing.T) {
	testtier.RaceProcesses(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.AwaitRequestsAtShutdown = true
	c.StartWithApps("")
	c.LoginClients(12).RunDuring(c, func() {
		last := c.Nodes[len(c.Nodes)-1]
		last.CLI("node", "drain", "--timeout", "1s")
		awaitDraining(c, true)
		last.CLI("node", "up")
		awaitDraining(c, false)
		cliOutput, err := c.Nodes[0].Roll("restart")
		t.Log(cliOutput)
		if err != nil || !strings.HasSuffix(cliOutput, "done: 3 of 3 nodes\n") {
			t.Error(err)
		}
	})
	c.AwaitFormed()
}

// runDuringRoll sends new and returning clients to all nodes while a rolling command runs.
func (l *affinityTest) runDuringRoll(args ...string) {
	t := l.c.T
	t.Helper()
	var cliOutput string
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		cliOutput, err = l.c.Nodes[1].Roll(args...)
	}()
	defer func() { // also after a fatal error
		<-done
		t.Log(cliOutput)
		if err != nil {
			t.Error(err)
		}
	}()
	for {
		select {
		case <-done:
			l.revisitAll(l.c.Nodes)
			return
		default:
		}
		for _, n := range l.c.Nodes {
			if err := l.addClients(n, false); err != nil {
				t.Error(err)
			}
		}
		l.revisitAll(l.c.Nodes)
	}
}

// TestClusterUpgradeCommand checks that cookies and learned sessions keep working while "weir cluster upgrade" replaces the last release,
// and while it returns to it.
func TestClusterUpgradeCommand(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	former := testbuild.LastReleaseWeir(t)
	present := testbuild.Weir(t)
	l := startAffinityTestWith(t, 3, former)
	for i := range 300 {
		if err := l.addClients(l.c.Nodes[i%len(l.c.Nodes)], false); err != nil {
			t.Fatal(err)
		}
	}
	l.runDuringRoll("upgrade", "--binary", present)
	l.runDuringRoll("upgrade", "--binary", former)
	l.check(10)
}

// TestMeasureRolling restarts five nodes under load. No request may fail, and all cookies and 99.9% of learned sessions
// must survive.
func TestMeasureRolling(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	l := startAffinityTestWith(t, 5, testbuild.Weir(t))
	for i := range 1000 {
		if err := l.addClients(l.c.Nodes[i%len(l.c.Nodes)], false); err != nil {
			t.Fatal(err)
		}
	}
	l.runDuringRoll("restart")
	l.check(10)
	measured.Record(t, "rolling restart of five nodes under load", 1, fmt.Sprintf(
		"%d requests, none failed; %d of %d requests with sticky cookies reached their backend, %d of %d with learned sessions",
		l.cookies.Load()+l.sessions.Load(),
		l.cookies.Load()-l.cookiesLost.Load(), l.cookies.Load(), l.sessions.Load()-l.sessionsLost.Load(), l.sessions.Load()))
}

// TestRollingRestartAbortsOnProblem checks that a rolling restart stops or refuses to start at the first problem,
// reports why, and leaves all nodes serving.
func TestRollingRestartAbortsOnProblem(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	v := &harness.MixedCluster{Cluster: c}
	c.WriteConf("upstream app { zone app 64k; }")
	c.Start()
	leader := c.Leader()
	follower := c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return n != leader })]
	awaitCallsAccepted(follower)
	refuses := func(want []string, args ...string) {
		t.Helper()
		cliOutput, err := follower.Roll(args...)
		for _, words := range want {
			if err == nil || !strings.Contains(cliOutput, words) {
				t.Errorf("%s: %v, %s, want %q", args, err, cliOutput, words)
			}
		}
		c.AwaitFormed()
		addServerViaEachNode(v)
	}
	refuses([]string{"no node was restarted", "/nowhere/weir"}, "upgrade", "--binary", "/nowhere/weir")

	leader.HTTP = "nonsense;"
	leader.WriteConf()
	before := follower.PID()
	refuses([]string{"no node was restarted, because the check failed on node " + leader.Name, `unknown directive "nonsense"`}, "restart")
	if follower.PID() != before {
		t.Errorf("%s was restarted although the configuration of %s is invalid", follower.Name, leader.Name)
	}

	taken, err := net.Listen("tcp", loopback.FreeAddr(t).String()) // the configuration test does not detect a port in use
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	leader.HTTP = fmt.Sprintf("server { listen %s; }", taken.Addr())
	leader.WriteConf()
	refuses([]string{"stopped at node " + leader.Name, "Address already in use", " Done: "}, "restart")
}

// TestRollingReportsUnreachableNode kills the leader, which is to be restarted last, during the restart of the first node.
func TestRollingReportsUnreachableNode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.WriteConf("upstream app { zone app 64k; }")
	c.Start()
	leader := c.Leader()
	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return n == leader })
	awaitCallsAccepted(others[1])
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // less than the command waits for a node to become ready
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Binary, "cluster", "restart", "--watch", "30s", "-p", others[1].Path(""), "-c", "weir.conf")
	var out bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var first *harness.Node
	c.Await("a new process", func() error {
		for _, n := range others {
			if strings.Contains(n.Log(), "is accepting clients") {
				first = n
				return nil
			}
		}
		return errors.New("none serves")
	})
	leader.Kill()
	if err := cmd.Wait(); err == nil || !strings.Contains(out.String(), "stopped: node "+leader.Name+" is unreachable") {
		t.Errorf("%v: %s", err, &out)
	}
	first.Stop(syscall.SIGTERM, harness.Timeout) // the old process, on standby
	first.AdoptNewProcess()
}
