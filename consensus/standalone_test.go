package consensus

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/disktest"
)

// standaloneNode is a node with a data directory and no cluster.
type standaloneNode struct {
	*Consensus
	t    *testing.T
	o    Options
	log  testNode // only collects log lines
	free atomic.Uint64
}

func newStandaloneNode(t *testing.T) *standaloneNode {
	n := &standaloneNode{t: t}
	n.free.Store(1 << 40)
	n.o = Options{Dir: t.TempDir(), ID: "00000000000000000000000000000001", Log: slog.New(slog.NewTextHandler(&n.log, nil))}
	n.o.freeSpace = func(string) (uint64, error) { return n.free.Load(), nil }
	t.Cleanup(n.stop)
	return n
}

func (n *standaloneNode) start() {
	n.t.Helper()
	c, err := Open(n.o)
	if err != nil {
		n.t.Fatal(err)
	}
	n.Consensus = c
}

func (n *standaloneNode) stop() {
	if n.Consensus == nil {
		return
	}
	if err := n.Close(); err != nil {
		n.t.Error(err)
	}
}

func (n *standaloneNode) add(id state.ServerID) {
	n.t.Helper()
	r, err := n.Propose(timeoutCtx(n.t, time.Minute), addServer(id))
	if err != nil || r.Code != state.Accepted {
		n.t.Fatalf("add server %d: %+v, %v; log: %q", id, r, err, n.log.lines())
	}
}

func TestStandaloneWarnsOfLowDiskSpaceAndKeepsWriting(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newStandaloneNode(t)
		n.free.Store(minFreeDiskToLead - 1)
		n.start()
		n.add(1)
		<-time.After(time.Minute) // simulated
		n.add(2)
		if n.DiskSpaceWarning() == "" || n.log.countLines("low disk space: 63 MiB free") != 1 {
			t.Errorf("warning %q; log: %q", n.DiskSpaceWarning(), n.log.lines())
		}
	})
}

func TestStandaloneAnswersQuestionsAboutOtherNodes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newStandaloneNode(t)
		n.start()
		n.add(1)
		if missing, needed := n.NeededForQuorum(t.Context(), n.o.ID); len(missing) > 0 || !needed {
			t.Errorf("missing voters %v, needed for the quorum: %v", missing, needed)
		}
	})
}

// restart starts the node again after change has altered its files.
func (n *standaloneNode) restart(change func()) {
	n.t.Helper()
	n.stop()
	change()
	n.start()
}

func (n *standaloneNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *standaloneNode) checkServers(ids ...state.ServerID) {
	n.t.Helper()
	s, err := n.Read(timeoutCtx(n.t, time.Minute))
	n.must(err)
	for _, id := range ids {
		if !hasServer(s, id) {
			n.t.Errorf("server %d is missing; log: %q", id, n.log.lines())
		}
	}
}

// fillLog leaves server 1 in a snapshot and server 2 in a later entry.
func (n *standaloneNode) fillLog() {
	n.t.Helper()
	n.start()
	n.add(1)
	e, _ := n.engine()
	n.must(e.(*raftInstance).raft.Snapshot().Error())
	n.add(2)
}

func (n *standaloneNode) removeLastGood() { n.must(os.Remove(filepath.Join(n.o.Dir, lastGoodFile))) }

func TestStandaloneReplaysLogOnDiskThatCannotBeWritten(t *testing.T) {
	for name, breakDisk := range map[string]func(*standaloneNode){
		"full": func(n *standaloneNode) { n.free.Store(0) },
		"read-only": func(n *standaloneNode) {
			var disk disktest.Disk
			disk.Fail(syscall.EROFS)
			n.o.Host = disk.Host()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T) {
				n := newStandaloneNode(t)
				n.fillLog()
				n.restart(func() {
					n.removeLastGood()
					breakDisk(n)
				})
				n.checkServers(1, 2)
				if _, err := n.Propose(t.Context(), addServer(3)); err == nil || n.Status().StopReason == "" {
					t.Errorf("write: %v; status: %+v", err, n.Status())
				}
			})
		})
	}
}

func TestStandaloneKeepsStateWhenLogCannotBeContinued(t *testing.T) {
	for name, damage := range map[string]func(n *standaloneNode, oldStore []byte){
		"new node ID": func(n *standaloneNode, _ []byte) {
			n.o.ID = "00000000000000000000000000000002"
			n.removeLastGood()
		},
		"missing entries": func(n *standaloneNode, _ []byte) { n.must(os.Remove(n.o.storePath())) },
		"outdated log":    func(n *standaloneNode, oldStore []byte) { n.must(os.WriteFile(n.o.storePath(), oldStore, 0o600)) },
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T) {
				n := newStandaloneNode(t)
				n.fillLog()
				oldStore, err := os.ReadFile(n.o.storePath())
				n.must(err)
				for id := state.ServerID(3); id < 9; id++ {
					n.add(id)
				}
				n.restart(func() { damage(n, oldStore) })
				n.add(9)
				n.checkServers(1, 2, 8, 9)
				n.restart(n.removeLastGood)
				n.checkServers(1, 2, 8, 9)
				if repairs := n.log.countLines("in a new log"); repairs != 1 {
					t.Errorf("the log was replaced %d times: %q", repairs, n.log.lines())
				}
			})
		})
	}
}

func TestStandaloneLeavesLogOfClusterAlone(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w, _ := nodesWithFreeSpace(t, 1<<40)
		for _, node := range w.all() {
			node.start()
		}
		w.waitStable()
		member := w.all()[0]
		member.addServers(t, 1, 1)
		member.stop()

		n := newStandaloneNode(t)
		n.o.Dir = member.o.Dir
		n.o.ID = member.o.ID
		n.start()
		<-time.After(10 * time.Second) // simulated
		_, err := n.Propose(t.Context(), addServer(2))
		if !errors.Is(err, errClusterData) || !hasServer(n.State(), 1) {
			t.Errorf("write: %v; log: %q", err, n.log.lines())
		}
		n.stop()

		member.start()
		w.waitStable()
		member.addServers(t, 2, 1)
	})
}
