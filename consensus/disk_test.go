package consensus

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/testing/disktest"
)

// failingDisk is a store whose writes call hook, if it is set.
type failingDisk struct {
	raftStore
	hook *atomic.Pointer[func() error]
}

func (d *failingDisk) fail() error {
	if f := d.hook.Load(); f != nil {
		return (*f)()
	}
	return nil
}

func (d *failingDisk) StoreLogs(l []*raft.Log) error {
	return errors.Join(d.fail(), d.raftStore.StoreLogs(l))
}

func (d *failingDisk) Set(key, v []byte) error {
	return errors.Join(d.fail(), d.raftStore.Set(key, v))
}

// injectDiskFaults gives a node a failingDisk and returns its hook.
func (n *testNode) injectDiskFaults() *atomic.Pointer[func() error] {
	hook := &atomic.Pointer[func() error]{}
	n.o.wrapStore = func(s raftStore) raftStore { return &failingDisk{s, hook} }
	n.o.Timeouts.DiskOperation = 300 * time.Millisecond
	return hook
}

// A leader whose disk is full or hangs is replaced, and rejoins when the disk recovers.
func TestLeaderDiskFailure(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		hang := make(chan struct{})
		for what, fail := range map[string]func() error{
			"full":  func() error { return errors.New("no space left on device") },
			"hangs": func() error { <-hang; return nil },
		} {
			w := newNetwork(t)
			hooks := map[*testNode]*atomic.Pointer[func() error]{}
			for range 3 {
				node := w.add(t.TempDir(), 3)
				node.o.Timeouts.Write = 30 * time.Second // the store timeout alone is 5 s
				hooks[node] = node.injectDiskFaults()
				node.start()
			}
			w.waitStable()
			leader, others := w.leader()
			hooks[leader].Store(&fail)
			for id := state.ServerID(1); id < 4; id++ {
				if r, err := others[0].up().Propose(t.Context(), addServer(id)); err != nil || r.Code != state.Accepted {
					t.Errorf("%s: %+v, %v", what, r, err)
				}
			}
			w.eventually(what+": the failure is logged", func() bool { return leader.hasLogged("Raft failed on this node") })
			if leader.up().State().Cluster().ID == "" {
				t.Errorf("%s: last known good state is missing", what)
			}
			hooks[leader].Store(nil)
			if what == "hangs" {
				close(hang)
			}
			w.eventually(what+": the node recovers", w.statesEqual)
		}
	})
}

// The write that finds the leader's disk hung takes longer than the write timeout, but succeeds.
func TestWriteOutlastsHungLeaderDisk(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		for _, viaLeader := range []bool{false, true} {
			w := newNetwork(t)
			hooks := map[*testNode]*atomic.Pointer[func() error]{}
			for range 3 {
				node := w.add(t.TempDir(), 3)
				hooks[node] = node.injectDiskFaults()
				node.o.Timeouts.DiskOperation = node.o.Timeouts.Write
				node.start()
			}
			w.waitStable()
			leader, others := w.leader()
			via := others[0]
			if viaLeader {
				via = leader
			}
			hang := make(chan struct{})
			defer close(hang)
			hooks[leader].Store(new(func() error { <-hang; return nil }))
			if r, err := via.up().Propose(t.Context(), addServer(1)); err != nil || r.Code != state.Accepted {
				t.Errorf("via the leader %t: %+v, %v", viaLeader, r, err)
			}
		}
	})
}

// A node whose disk turns read-only logs that once, stops Raft and forwards its writes. It resumes when the disk is
// writable again.
func TestDiskTurnsReadOnly(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		disks := map[*testNode]*disktest.Disk{}
		for range 3 {
			node := w.add(t.TempDir(), 3)
			disks[node] = &disktest.Disk{}
			node.o.Host = disks[node].Host()
			node.start()
		}
		w.waitStable()
		failures := map[*testNode]int{}
		for _, what := range []string{"leader", "follower"} {
			node, others := w.leader()
			if what == "follower" {
				node, others[0] = others[0], node
			}
			failures[node]++
			disks[node].Fail(syscall.EROFS)
			for id := state.ServerID(1); id < 4; id++ {
				for _, via := range []*testNode{others[1], node} {
					if r, err := via.up().Propose(t.Context(), addServer(id)); err != nil || r.Code != state.Accepted {
						t.Errorf("%s: %+v, %v", what, r, err)
					}
				}
			}
			w.eventually(what+": Raft stops on the node", func() bool { return strings.Contains(node.up().Status().StopReason, "read-only") })
			<-time.After(30 * time.Second) // covers many retries
			text := strings.Join(node.lines(), "")
			if strings.Count(text, "Raft failed on this node") != failures[node] || strings.Count(text, "resumed") != failures[node]-1 {
				t.Errorf("%s: unexpected log: %s", what, text)
			}
			if !hasServer(others[1].up().State(), 3) || node.up().State().Cluster().ID == "" {
				t.Errorf("%s: a node lacks the committed state", what)
			}
			disks[node].Fail(nil)
			<-time.After(maxStoreReopenDelay)
			w.eventually(what+": the node recovers", w.statesEqual)
			w.eventually(what+": the failure is logged", func() bool {
				return strings.Count(strings.Join(node.lines(), ""), "Raft has resumed") == failures[node]
			})
		}
	})
}

var checkDir = flag.String("check", "", "data directory for TestCheckStoreInAnotherProcess")

// checkInSubprocess runs CheckStore in a subprocess, as weir does.
func checkInSubprocess(dir string) error {
	out, err := exec.Command(os.Args[0], "-test.run=^TestCheckStoreInAnotherProcess$", "-check="+dir).CombinedOutput()
	if err != nil {
		out = out[:min(len(out), 200)]
		return fmt.Errorf("%w: %v: %s", ErrStoreCorrupt, err, strings.ReplaceAll(string(out), "\n", " "))
	}
	return nil
}

// TestCheckStoreInAnotherProcess is the subprocess of checkInSubprocess.
func TestCheckStoreInAnotherProcess(t *testing.T) {
	t.Parallel()
	if err := CheckStore(*checkDir); err != nil {
		t.Fatal(err)
	}
}

// A store corrupted while the node was down is quarantined. The node gets the log again, and is a non-voter until it
// has caught up.
func TestCorruptStoreIsQuarantined(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		for range 3 {
			node := w.add(t.TempDir(), 3)
			node.o.ValidateStore = checkInSubprocess
			node.start()
		}
		w.waitStable()
		for id := state.ServerID(1); id < 20; id++ {
			if _, err := w.all()[0].up().Propose(t.Context(), addServer(id)); err != nil {
				t.Fatal(err)
			}
		}
		node := w.all()[2]
		for what, damage := range corruptions() {
			node.stop()
			text, err := os.ReadFile(node.o.storePath())
			if err != nil {
				t.Fatal(err)
			}
			text = damage(text)
			if text == nil {
				err = os.Remove(node.o.storePath())
			} else {
				err = os.WriteFile(node.o.storePath(), text, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			node.start()
			if !hasServer(node.up().State(), 1) {
				t.Errorf("%s: last known good state is missing at startup", what)
			}
			w.eventually(what+": the node recovers", func() bool { return w.statesEqual() && node.hasReplayedLog() })
			quarantined, err := filepath.Glob(filepath.Join(node.o.Dir, quarantineDirName, "*", raftDirName, storeFile))
			if err != nil || (len(quarantined) == 1) != (text != nil) {
				t.Errorf("%s: quarantined files: %q", what, quarantined)
			}
			if err := os.RemoveAll(filepath.Join(node.o.Dir, quarantineDirName)); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// hasReplayedLog reports whether the node's state comes from its log, not only from its last known good state.
func (n *testNode) hasReplayedLog() bool {
	e, _ := n.up().engine()
	i, ok := e.(*raftInstance)
	return ok && i.fsm.state().Index() == n.up().State().Index()
}

// corruptions returns ways to corrupt a store file. A nil result deletes the file.
func corruptions() map[string]func([]byte) []byte {
	return map[string]func([]byte) []byte{
		"gone":      func([]byte) []byte { return nil },
		"cut off":   func(b []byte) []byte { return b[:3*4096] },
		"no meta":   func(b []byte) []byte { clear(b[:8192]); return b },
		"garbage":   func(b []byte) []byte { copy(b[8192:], bytes.Repeat([]byte("garbage "), (len(b)-8192)/8)); return b },
		"bits flip": corruptEntries,
	}
}

// corruptEntries modifies the payload of every command in a store.
func corruptEntries(b []byte) []byte {
	return bytes.ReplaceAll(b, []byte(`"name"`), []byte(`"nbme"`))
}

// Corruption is detected in a snapshot and in the last known good state.
func TestCorruptSnapshotAndLastGoodState(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		_, others := w.leader()
		node := others[0]
		e, _ := node.up().engine()
		if err := e.(*raftInstance).raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		node.stop()
		files, err := filepath.Glob(filepath.Join(node.o.raftDir(), "snapshots", "*", "state.bin"))
		if err != nil || len(files) != 1 {
			t.Fatal(files, err)
		}
		for _, path := range []string{files[0], filepath.Join(node.o.Dir, lastGoodFile)} {
			if err := os.WriteFile(path, []byte("garbage"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		node.start()
		w.eventually("the node recovers", func() bool { return w.statesEqual() && node.hasReplayedLog() })
		if !node.hasLogged("quarantine") || !node.hasLogged(state.ErrCorruptSnapshot.Error()) {
			t.Errorf("unexpected log: %q", node.lines())
		}
	})
}

// A standalone node with a corrupt store continues from its last known good state.
func TestStandaloneWithCorruptStore(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		o := Options{Dir: t.TempDir(), ID: "00000000000000000000000000000001", Timeouts: Timeouts{StoreReopenDelay: time.Millisecond}}
		c, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Propose(t.Context(), addServer(1)); err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(o.storePath(), []byte("garbage"), 0o600); err != nil {
			t.Fatal(err)
		}
		for id := state.ServerID(2); id < 4; id++ {
			c, err = Open(o)
			if err != nil {
				t.Fatal(err)
			}
			r, err := c.Propose(t.Context(), addServer(id))
			if err != nil || r.Code != state.Accepted || !hasServer(c.State(), 1) || !hasServer(c.State(), id) {
				t.Errorf("%+v, %v", r, err)
			}
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A store that is truncated while it is open makes bbolt panic with its mutexes locked. The node must recover without a
// restart.
func TestStoreTruncatedWhileOpen(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		leader, others := w.leader()
		node := others[0]
		<-time.After(time.Second) // all writes are complete
		if err := os.Truncate(node.o.storePath(), 0); err != nil {
			t.Fatal(err)
		}
		leader.addServers(t, 1, 1)
		w.eventually("the log is quarantined", func() bool { return node.hasLogged("moved the unusable Raft log") })
		w.eventually("the node recovers", func() bool { return w.statesEqual() && node.hasReplayedLog() && node.up().Status().StopReason == "" })
	})
}

// As the disk fills up, the node first gives up leadership and then stops writing. It resumes when space is freed.
func TestLowDiskSpace(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := newNetwork(t)
		free := map[*testNode]*atomic.Uint64{}
		for range 3 {
			node := w.add(t.TempDir(), 3)
			left := &atomic.Uint64{}
			left.Store(1 << 40)
			free[node] = left
			node.o.freeSpace = func(string) (uint64, error) { return left.Load(), nil }
			node.start()
		}
		w.waitStable()
		leader, _ := w.leader()
		free[leader].Store(minFreeDiskToLead - 1)
		w.eventually("leadership moves", func() bool { return leader.up().Status().Role == RoleFollower })
		w.eventually("the node warns", func() bool { return strings.Contains(leader.up().DiskSpaceWarning(), "less than 64 MiB free") })
		free[leader].Store(minFreeDiskToWrite - 1)
		w.eventually("Raft stops on the node", func() bool { return strings.Contains(leader.up().Status().StopReason, errLowSpace.Error()) })
		if r, err := w.all()[0].up().Propose(timeoutCtx(t, 20*time.Second), addServer(1)); leader != w.all()[0] && (err != nil || r.Code != state.Accepted) {
			t.Errorf("write on the other nodes: %+v, %v", r, err)
		}
		if r, err := leader.up().ProposeWithLeaderTimeout(timeoutCtx(t, 5*time.Second), addServer(2), 5*time.Second); err != nil || r.Code != state.Accepted {
			t.Errorf("forwarded write: %+v, %v", r, err)
		}
		var none *NoQuorumError
		if _, err := leader.up().Read(timeoutCtx(t, time.Second)); !errors.As(err, &none) || !none.LocalRaftStopped || !errors.Is(none.Err, errLowSpace) {
			t.Errorf("Read = %v, want a low disk space error", err)
		}
		<-time.After(maxStoreReopenDelay) // covers many disk checks while it tries to reopen the log
		free[leader].Store(1 << 40)
		freedAt := time.Now()
		w.eventually("the node recovers", w.statesEqual)
		if took := time.Since(freedAt); took > 2*time.Second {
			t.Errorf("the node recovered %v after space was freed", took)
		}
		w.eventually("the recovery is logged", func() bool { return leader.hasLogged("Raft has resumed") })
		w.eventually("the warning ends", func() bool { return leader.up().DiskSpaceWarning() == "" })
		if n := leader.countLines("Raft failed on this node"); n != 1 {
			t.Errorf("logged %d times, want 1", n)
		}
	})
}

// A permanently lost quorum is recovered from one node. The others rejoin it when they can, whatever their logs hold.
func TestRecover(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		all := w.all()
		all[1].stop()
		if _, err := all[0].up().Propose(t.Context(), addServer(1)); err != nil {
			t.Fatal(err)
		}
		w.eventually("two nodes have the write", w.statesEqual)
		all[2].stop()
		left := all[0].up()
		id := left.State().Cluster().ID
		w.eventually("no leader", func() bool { id, _ := left.Leader(); return id == "" })
		if err := left.Recover("another"); err == nil {
			t.Error("Recover accepted a wrong cluster ID")
		}
		if err := left.Recover(id); err != nil {
			t.Fatal(err)
		}
		if r, err := left.Propose(timeoutCtx(t, 10*time.Second), addServer(2)); err != nil || r.Code != state.Accepted || !hasServer(left.State(), 1) {
			t.Fatalf("%+v, %v", r, err)
		}
		w.eventually("the epoch is raised", func() bool { return left.State().Cluster().Epoch == 1 })
		if err := left.Recover(id); err == nil {
			t.Error("Recover succeeded although there is a leader")
		}
		all[1].start()
		all[2].start()
		w.eventually("all nodes rejoin", func() bool {
			return w.statesEqual() && all[1].hasReplayedLog() && all[2].hasReplayedLog()
		})
		if s := all[2].up().State(); !hasServer(s, 1) || !hasServer(s, 2) || s.Cluster().Epoch != 1 {
			t.Errorf("%+v", s.Cluster())
		}
	})
}

func TestCheckStoreWithoutLog(t *testing.T) {
	t.Parallel()
	if err := CheckStore(t.TempDir()); err != nil {
		t.Error(err)
	}
	if free, err := (host.Host{}).FreeSpace(t.TempDir()); err != nil || free == 0 {
		t.Errorf("%d, %v", free, err)
	}
	if _, err := (host.Host{}).FreeSpace("/nowhere"); err == nil {
		t.Error("no error for a missing directory")
	}
}

// Preallocation extends the store file and preserves its content.
func TestPreallocate(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	if err := preallocate(host.Host{}, path, 8); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
	for _, c := range []struct{ before, after string }{{"abc", "abc\x00\x00\x00\x00\x00"}, {"abcdefgh", "abcdefgh"}, {"abcdefghi", "abcdefghi"}} {
		if err := os.WriteFile(path, []byte(c.before), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := preallocate(host.Host{}, path, 8); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != c.after {
			t.Errorf("%q became %q, %v", c.before, got, err)
		}
	}
}

// The disk may fill right after a certificate is stored, and a member of a cluster cannot replay its log without Raft.
func TestConfidentialDocumentIsSavedAtOnce(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newStandaloneNode(t)
		n.start()
		write := &state.WriteDocument{Key: "certificate", Document: &state.Document{Data: []byte("key"), Confidential: true}}
		_, err := n.Propose(t.Context(), state.Command{Change: write})
		n.must(err)
		synctest.Wait()
		saved, _, err := ReadLastGoodState(n.o.Dir)
		if err != nil || saved.Document("certificate").Revision == 0 {
			t.Errorf("the document was not saved: %v", err)
		}
	})
}

func TestSnapshotIsDiscardedWhenDiskFills(t *testing.T) {
	t.Parallel()
	var disk disktest.Disk
	o := &Options{Dir: t.TempDir(), Host: disk.Host(), Log: slog.New(slog.DiscardHandler)}
	store, err := o.openSnapshotStore()
	if err != nil {
		t.Fatal(err)
	}
	sink, err := store.Create(1, 1, 1, raft.Configuration{}, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	disk.Fail(syscall.ENOSPC)
	if err := sink.Close(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("Close = %v, want ENOSPC", err)
	}
	if left, err := os.ReadDir(store.dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
