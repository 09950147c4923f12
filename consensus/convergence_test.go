package consensus

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
)

// hangingDisk makes a disk hang between begin and end.
type hangingDisk struct {
	hook  *atomic.Pointer[func() error]
	hangs chan struct{}
}

func (h *hangingDisk) begin() {
	ends := make(chan struct{})
	h.hangs = ends
	hang := func() error { <-ends; return nil }
	h.hook.Store(&hang)
}

func (h *hangingDisk) end() {
	h.hook.Store(nil)
	close(h.hangs)
}

// Whatever a leader is doing when its disk hangs or it is partitioned, the cluster converges soon afterwards and no
// stopped instance leaks.
func TestClusterConvergesAfterLeaderFaults(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		seed := rand.Uint64()
		t.Logf("seed %d", seed)
		chance := rand.New(rand.NewPCG(seed, 0))
		w := newNetwork(t)
		disks := map[*testNode]*hangingDisk{}
		add := func(expect int) *testNode {
			node := w.add(t.TempDir(), expect)
			disks[node] = &hangingDisk{hook: node.injectDiskFaults()}
			return node.start()
		}
		for range 3 {
			add(3)
		}
		w.waitStable()
		ctx, cancel := context.WithCancel(t.Context())
		var busy sync.WaitGroup
		for who := range 80 {
			busy.Go(func() { w.runClient(ctx, state.ServerID(who+1)) })
		}
		for range 3 {
			leader, others := w.leader()
			what := chance.IntN(6)
			switch what {
			case 0:
				e, _ := leader.up().engine()
				if i, ok := e.(*raftInstance); ok {
					busy.Go(func() { _ = i.raft.Snapshot().Error() })
				}
			case 1:
				go func() { _, _ = leader.up().TransferLeadership(ctx) }()
			case 2:
				if len(w.all()) < 5 {
					add(3)
				}
			case 3:
				w.isolate(leader)
			case 4:
				w.breakConns(leader, others[0])
			}
			<-time.After(time.Duration(chance.IntN(100)) * time.Millisecond)
			disks[leader].begin()
			<-time.After(time.Duration(500+chance.IntN(2000)) * time.Millisecond << chance.IntN(2))
			disks[leader].end()
			w.heal(leader)
			<-time.After(time.Duration(chance.IntN(3000)) * time.Millisecond)
		}
		cancel()
		busy.Wait()
		w.eventually("all nodes have the same applied index", w.sameAppliedIndex)
		if !w.statesEqual() {
			t.Error("nodes differ")
		}
		for _, node := range w.all() {
			if !node.hasReplayedLog() {
				t.Errorf("%s does not follow the log", node.o.Name)
			}
			if text := strings.Join(node.lines(), ""); strings.Contains(text, "did not shut down") {
				t.Errorf("%s: %s", node.o.Name, text)
			}
		}
	})
}

// An instance is ended if its leadership transfer outlasts hashicorp/raft's timeout, but not during a normal transfer.
func TestStuckTransferEndsInstance(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		i := &raftInstance{opts: &Options{Timeouts: testTimeouts()}, fatalErr: make(chan error, 1)}
		for _, err := range []error{raft.ErrLeadershipTransferInProgress, nil, raft.ErrLeadershipTransferInProgress, raft.ErrLeadershipTransferInProgress} {
			i.failIfTransferStuck(err)
			<-time.After(2 * i.opts.Timeouts.Heartbeat)
		}
		if len(i.fatalErr) != 0 {
			t.Errorf("ended: %v", <-i.fatalErr)
		}
		i.failIfTransferStuck(raft.ErrLeadershipTransferInProgress)
		if len(i.fatalErr) != 1 {
			t.Error("stuck transfer did not end the instance")
		}
	})
}

// A component that does not stop is abandoned, and a slow step is logged once.
func TestSlowStepsAreLogged(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		node := newNetwork(t).add("", 1)
		never := make(chan struct{})
		defer close(never)
		o := &node.o
		o.Timeouts.DiskOperation = time.Second
		o.stopWithTimeout("a part", func() {})
		o.warnIfSlow("a short wait")()
		if lines := node.lines(); len(lines) != 0 {
			t.Errorf("unexpected log: %q", lines)
		}
		began := time.Now()
		done := o.warnIfSlow("testing")
		o.stopWithTimeout("another part", func() { <-never })
		synctest.Wait()
		done()
		if took := time.Since(began); took != time.Second || !node.hasLogged("another part did not shut down") || !node.hasLogged("testing") {
			t.Errorf("after %v, log: %q", took, node.lines())
		}
	})
}

// sameAppliedIndex reports whether all nodes have applied the same index.
func (n *network) sameAppliedIndex() bool {
	indexes := map[uint64]bool{}
	for _, node := range n.all() {
		indexes[node.up().State().Index()] = true
	}
	return len(indexes) == 1
}

// runClient reads and writes on varying nodes until ctx is done.
func (n *network) runClient(ctx context.Context, id state.ServerID) {
	for round := int(id); ctx.Err() == nil; round++ {
		all := n.all()
		limited, cancel := context.WithTimeout(ctx, time.Second)
		if c := all[round%len(all)].up(); c != nil && id%10 == 0 {
			_, _ = c.Propose(limited, addServer(id))
		} else if c != nil {
			_, _ = c.Read(limited)
		}
		cancel()
		<-time.After(time.Second)
	}
}
