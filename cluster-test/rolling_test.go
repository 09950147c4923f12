package clustertest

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

	"github.com/weir-lb/weir/cluster-test/loopback"
	"github.com/weir-lb/weir/cluster-test/measured"
	"github.com/weir-lb/weir/cluster-test/program"
)

// roll runs a command that has another program take the place of each node's, and returns what it tells.
func (n *clusterNode) roll(args ...string) (told string, err error) {
	c := n.cluster
	c.t.Helper()
	args = append([]string{"cluster"}, append(args, "--watch", "500ms", "-p", n.path(""), "-c", "weir.conf")...)
	out, err := exec.CommandContext(c.t.Context(), c.program, args...).CombinedOutput()
	for _, n := range c.nodes {
		n.follow()
	}
	return string(out), err
}

// drains waits until another node sees whether the last one drains.
func (c *cluster) drains(want bool) {
	c.t.Helper()
	last := c.nodes[len(c.nodes)-1]
	c.await(fmt.Sprintf("%s drains: %v", last.name, want), func() error {
		list, err := c.nodes[0].client().Members(c.t.Context())
		for _, m := range list {
			if m.Name == last.name && (m.Draining != want || m.Ready == want) {
				err = fmt.Errorf("it is %+v", m)
			}
		}
		return err
	})
}

// TestRollingRestart: a node drains, and is back, then all nodes are restarted, one after the other, while clients ask: no request
// and no login is lost.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.startApps("")
	c.visit(12).stay(c, func() {
		last := c.nodes[len(c.nodes)-1]
		last.order("node", "drain", "--timeout", "1s")
		c.drains(true)
		last.order("node", "up")
		c.drains(false)
		told, err := c.nodes[0].roll("restart")
		t.Log(told)
		if err != nil || !strings.HasSuffix(told, "done, 3 of 3\n") {
			t.Error(err)
		}
	})
	c.awaitFormed()
}

// during has clients come back, and new ones begin, on all nodes while a command takes one node after the other.
func (l *loyalty) during(args ...string) {
	t := l.c.t
	t.Helper()
	var told string
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		told, err = l.c.nodes[1].roll(args...)
	}()
	defer func() { // also after a fatal error
		<-done
		t.Log(told)
		if err != nil {
			t.Error(err)
		}
	}()
	for {
		select {
		case <-done:
			l.visit(l.c.nodes)
			return
		default:
		}
		for _, n := range l.c.nodes {
			if err := l.begin(n, false); err != nil {
				t.Error(err)
			}
		}
		l.visit(l.c.nodes)
	}
}

// firstRolling is the first commit whose program can be upgraded in place, and tells others to be.
const firstRolling = "80308ad"

// TestRollingUpgrade: cookies and learned sessions lead to their servers while all nodes go from an earlier program to this one, and one
// step back.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	former, present := buildCommit(t, firstRolling), buildWeir(t)
	l := startLoyalBy(t, 3, former)
	for i := range 300 {
		if err := l.begin(l.c.nodes[i%len(l.c.nodes)], false); err != nil {
			t.Fatal(err)
		}
	}
	l.during("upgrade", "--binary", present)
	l.during("upgrade", "--binary", former)
	l.check(10)
}

// TestMeasureRolling restarts five nodes under load: no request fails, no cookie is lost, and of learned sessions 99.9 % are kept.
func TestMeasureRolling(t *testing.T) {
	program.Measure(t)
	l := startLoyalBy(t, 5, buildWeir(t))
	for i := range 1000 {
		if err := l.begin(l.c.nodes[i%len(l.c.nodes)], false); err != nil {
			t.Fatal(err)
		}
	}
	l.during("restart")
	l.check(10)
	measured.Record(t, "rolling restart of five nodes under load", 1, fmt.Sprintf(
		"%d requests, none failed; %d of %d visits with cookies came to their server, %d of %d with learned sessions", l.cookies.Load()+l.sessions.Load(),
		l.cookies.Load()-l.cookiesLost.Load(), l.cookies.Load(), l.sessions.Load()-l.sessionsLost.Load(), l.sessions.Load()))
}

// TestRollingStops: at the first trouble a rolling restart ends, or does not begin, says why, and all nodes serve.
func TestRollingStops(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	v := &versions{cluster: c, former: buildFormer(t), present: c.program}
	c.write("upstream app { zone app 64k; }")
	c.start()
	leader := c.leader()
	asked := c.nodes[slices.IndexFunc(c.nodes, func(n *clusterNode) bool { return n != leader })]
	refuses := func(want []string, args ...string) {
		t.Helper()
		told, err := asked.roll(args...)
		for _, words := range want {
			if err == nil || !strings.Contains(told, words) {
				t.Errorf("%s: %v, %s, want %q", args, err, told, words)
			}
		}
		c.awaitFormed()
		v.change()
	}
	refuses([]string{"nothing was begun", "/nowhere/weir"}, "upgrade", "--binary", "/nowhere/weir")

	older := c.nodes[slices.IndexFunc(c.nodes, func(n *clusterNode) bool { return n != leader && n != asked })]
	older.quit()
	v.run(older, v.former)
	v.awaitFormed()
	refuses([]string{"nothing was begun", "a version that does not know the order: " + older.name + ";"}, "restart")
	older.quit()
	v.run(older, v.present)
	v.awaitFormed()

	leader.http = "nonsense;"
	leader.write()
	before := asked.ID()
	refuses([]string{"nothing was begun: node " + leader.name, `unknown directive "nonsense"`}, "restart")
	if asked.ID() != before {
		t.Errorf("%s was restarted although the configuration of %s is invalid", asked.name, leader.name)
	}

	taken, err := net.Listen("tcp", loopback.Free(t).String()) // which passes the test of the configuration
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	leader.http = fmt.Sprintf("server { listen %s; }", taken.Addr())
	leader.write()
	refuses([]string{"stopped at node " + leader.name, "Address already in use", " Done: "}, "restart")
}

// TestRollingReportsUnreachableNode kills the leader, which is to be restarted last, during the restart of the first node.
func TestRollingReportsUnreachableNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.write("upstream app { zone app 64k; }")
	c.start()
	leader := c.leader()
	others := slices.DeleteFunc(slices.Clone(c.nodes), func(n *clusterNode) bool { return n == leader })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // less than the command waits for a node to become ready
	defer cancel()
	cmd := exec.CommandContext(ctx, c.program, "cluster", "restart", "--watch", "30s", "-p", others[1].path(""), "-c", "weir.conf")
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var first *clusterNode
	c.await("a new process", func() error {
		for _, n := range others {
			if strings.Contains(n.log(), "takes the clients") {
				first = n
				return nil
			}
		}
		return errors.New("none serves")
	})
	leader.kill()
	if err := cmd.Wait(); err == nil || !strings.Contains(out.String(), "stopped: node "+leader.name+" is unreachable") {
		t.Errorf("%v: %s", err, &out)
	}
	first.Stop(syscall.SIGTERM, limit) // the old process, which stands by
	first.follow()
}
