package node

import (
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/testing/disktest"
	"github.com/weir-lb/weir/node/process/fdpass"
	"github.com/weir-lb/weir/node/process/upgrade"
)

// After a failed upgrade the node rejoins its cluster, even if another process has taken its DNS port.
func TestRollbackWithDNSPortTaken(t *testing.T) {
	t.Parallel()
	m := newRealMachine(t)
	at := m.net + "1:5353"
	conf := m.conf(1, 1, "upstream app { zone app 64k; server 127.0.0.1:1; }")
	conf = strings.Replace(conf, "expect 1;", "expect 1; dns "+at+" zone=lb.example;", 1)
	l := m.startNode(t, 1, conf)
	l.releaseExclusiveResources(true, 0)
	taken, err := net.ListenPacket("udp", at)
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	if err := (&mainLoop{Node: l.Node}).Rejoin(); err != nil {
		t.Error(err)
	}
	l.stderr.wait(t, "cannot restart the DNS server after the failed upgrade: ")
	if _, err := l.cluster.Raft().Read(t.Context()); err != nil {
		t.Error(err)
	}
}

// A rollback waits for resources that the failed process still holds, and handles commands meanwhile.
func TestRollbackRetriesWithoutBlockingCommands(t *testing.T) {
	t.Parallel()
	m := newRealMachine(t)
	l := m.startNode(t, 1, m.conf(1, 1, "upstream app { zone app 64k; server 127.0.0.1:1; }"))
	ours, theirs, err := fdpass.SocketPair(syscall.SOCK_STREAM)
	if err != nil {
		t.Fatal(err)
	}
	defer theirs.Close()
	outcome := make(chan error, 1)
	c := &mainLoop{Node: l.Node, upgradeCommand: Command{resultCh: outcome}}
	c.newProc, err = upgrade.BeginHandover(ours, func() {}, upgrade.Options{
		Node:        c,
		Balancer:    c.dataPlane().Balancer,
		Replication: c.dataPlane().replication,
		Timeout:     time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	const requestHandover = "\x02\x00\x00\x00\x00\x00\x00\x00"
	if _, err := theirs.WriteString(requestHandover); err != nil {
		t.Fatal(err)
	}
	c.newProc.HandleMessage(<-c.newProc.Messages(), true)
	taken, err := net.Listen("tcp", m.net+"1:7947")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	c.newProc.HandleMessage(upgrade.HandoverMessage{}, false) // the new process has exited
	if c.newProc == nil {
		t.Fatalf("the rollback did not wait for the cluster port: %v", <-outcome)
	}
	taken.Close()
	for c.newProc != nil {
		<-c.newProc.Timeout()
		c.newProc.HandleTimeout()
	}
	if err := <-outcome; err == nil || strings.Contains(err.Error(), "bind()") {
		t.Errorf("got %v, want a failed upgrade without a bind error", err)
	}
	if _, err := l.cluster.Raft().Read(t.Context()); err != nil {
		t.Error(err)
	}
}

// The data directory or the cluster port may be unavailable for longer than a rollback waits.
func TestFailedRejoinIsRetried(t *testing.T) {
	t.Parallel()
	m := newRealMachine(t)
	l := m.startNode(t, 1, m.conf(1, 1, "upstream app { zone app 64k; server 127.0.0.1:1; }"))
	c := &mainLoop{Node: l.Node}
	c.releaseExclusiveResources(true, 0)
	taken, err := net.Listen("tcp", m.net+"1:7947")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	if err := c.Promote(c.Rejoin()); err == nil || !strings.Contains(err.Error(), "retrying: ") {
		t.Fatalf("got %v, want an error that announces the retry", err)
	}
	c.retryRejoin()
	if c.rejoinRetryIfIdle() == nil {
		t.Fatal("no retry follows the failed one")
	}
	taken.Close()
	c.retryRejoin()
	if _, err := m.client(1).Status(t.Context()); err != nil || c.rejoinRetry != nil {
		t.Errorf("the control socket is not back, or the retries continue: %v", err)
	}
	if _, err := l.cluster.Raft().Read(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestUpgradeNeedsWorkingDataDirectory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var disk disktest.Disk
		for _, fault := range []error{nil, syscall.ENOSPC, syscall.EROFS} {
			disk.Fail(fault)
			if err := checkDataDir(disk.Host(), nil, t.TempDir()); err != nil {
				t.Errorf("with the fault %v: %v", fault, err)
			}
		}
		expect := func(want string) {
			if got := fmt.Sprint(checkDataDir(disk.Host(), nil, "data")); !strings.HasPrefix(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		disk.Fail(syscall.EPERM)
		expect(`cannot write to the data directory "data" (1: Operation not permitted)`)
		repair := disk.Hang()
		defer repair()
		expect(`the data directory "data" has not responded within 5s`)
	})
}

// An upgrade command can overtake the message with which the old process completes the previous upgrade.
func TestUpgradeReadsPendingCommit(t *testing.T) {
	t.Parallel()
	m := newRealMachine(t)
	l := m.startNode(t, 1, m.conf(1, 1, "upstream app { zone app 64k; server 127.0.0.1:1; }"))
	ours, theirs, err := fdpass.SocketPair(syscall.SOCK_STREAM)
	if err != nil {
		t.Fatal(err)
	}
	defer theirs.Close()
	c := &mainLoop{Node: &Node{balancer: l.balancer}}
	c.oldProc, err = upgrade.ConnectToOldProcess(ours, "test")
	if err != nil {
		t.Fatal(err)
	}
	defer c.oldProc.Close()
	c.oldProc.NotifyServing(t.Context().Done())
	if err := c.checkCanUpgrade(); err == nil || !strings.Contains(err.Error(), "still on standby") {
		t.Errorf("before the commit: got %v, want a refusal", err)
	}
	const commitUpgrade = "\x09\x00\x00\x00\x00\x00\x00\x00"
	if _, err := theirs.WriteString(commitUpgrade); err != nil {
		t.Fatal(err)
	}
	eventually(t, "an upgrade is allowed, although no main loop reads the commit", func() bool { return c.checkCanUpgrade() == nil })
}
