package consensus

import (
	"encoding/json"
	"errors"
	"hash/crc64"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// compact makes the node take a snapshot and keep that many trailing entries.
func (n *testNode) compact(t *testing.T, keep uint64) {
	t.Helper()
	e, _ := n.up().engine()
	r := e.(*raftInstance).raft
	conf := r.ReloadableConfig()
	conf.TrailingLogs = keep
	if err := errors.Join(r.ReloadConfig(conf), r.Snapshot().Error()); err != nil {
		t.Fatal(err)
	}
}

// addServers commits count servers with consecutive IDs.
func (n *testNode) addServers(t *testing.T, from, count state.ServerID) {
	t.Helper()
	for id := from; id < from+count; id++ {
		if r, err := n.up().Propose(t.Context(), addServer(id)); err != nil || r.Code != state.Accepted {
			t.Fatalf("%+v, %v", r, err)
		}
	}
}

// catchUpBySnapshot stops a follower until it can catch up only from a snapshot, and waits for it to do so.
func catchUpBySnapshot(t *testing.T, w *network) (leader, away *testNode) {
	t.Helper()
	leader, others := w.leader()
	away = others[0]
	away.stop()
	leader.addServers(t, 1, 10)
	leader.compact(t, 1)
	away.start()
	w.waitStable()
	leader.addServers(t, 20, 3)
	w.eventually("the node catches up", func() bool { return w.statesEqual() && away.hasReplayedLog() })
	return leader, away
}

// snapshots returns the node's snapshot files, oldest first.
func (n *testNode) snapshots(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(n.o.raftDir(), "snapshots", "*", "state.bin"))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// updateSnapshotMeta makes a snapshot's metadata match its modified file.
func updateSnapshotMeta(t *testing.T, path string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	sum.Write(text)
	name := filepath.Join(filepath.Dir(path), "meta.json")
	var meta map[string]any
	text, err = os.ReadFile(name)
	if err == nil {
		err = json.Unmarshal(text, &meta)
	}
	if err == nil {
		meta["CRC"] = sum.Sum(nil)
		text, err = json.Marshal(meta)
	}
	err = errors.Join(err, os.WriteFile(name, text, 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

// A node that caught up from a snapshot keeps its log and its vote across a restart, and forms a quorum with one other
// node.
func TestRestartAfterSnapshotInstall(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		leader, away := catchUpBySnapshot(t, w)
		away.stop()
		leader.stop()
		if away.snapshotInstalls != 1 || leader.snapshotInstalls != 0 { // needed to backfill the history
			t.Errorf("snapshot installs: %d on the node, %d on the leader", away.snapshotInstalls, leader.snapshotInstalls)
		}
		away.start()
		for _, node := range w.all() {
			if node != leader && node != away {
				node.addServers(t, 30, 1)
			}
		}
		w.eventually("two nodes have equal states", func() bool { return w.statesEqual() && away.hasReplayedLog() })
		if away.hasLogged("quarantine") {
			t.Errorf("unexpected log: %q", away.lines())
		}
	})
}

// If the newest snapshot is corrupt and the log starts after the previous one, the log is fetched again. If it reaches
// back far enough, it is kept.
func TestCorruptNewestSnapshot(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		for what, keep := range map[string]uint64{"the log has a gap": 1, "the log has no gap": 100} {
			w := startCluster(t, 3, t.TempDir)
			leader, others := w.leader()
			node := others[0]
			leader.addServers(t, 1, 10)
			w.eventually("all nodes have the writes", w.statesEqual)
			node.compact(t, keep)
			leader.addServers(t, 11, 10)
			w.eventually("all nodes have the later writes", w.statesEqual)
			node.compact(t, keep)
			node.stop()
			files := node.snapshots(t)
			if len(files) != 2 {
				t.Fatalf("%s: snapshots %q", what, files)
			}
			if err := os.WriteFile(files[1], []byte("garbage"), 0o600); err != nil {
				t.Fatal(err)
			}
			node.start()
			w.eventually(what+": the node recovers", func() bool { return w.statesEqual() && node.hasReplayedLog() })
			if node.hasLogged("quarantine") != (keep == 1) {
				t.Errorf("%s: unexpected log: %q", what, node.lines())
			}
		}
	})
}

// Data from a newer version is rejected as such and left unchanged, so that the newer version can still use it.
func TestStateFromNewerVersion(t *testing.T) {
	testtier.NoRace(t)
	inFakeTime(t, func(t *testing.T) {
		for _, what := range []string{"image", "snapshot"} {
			w := startCluster(t, 3, t.TempDir)
			leader, others := w.leader()
			node := others[0]
			leader.addServers(t, 1, 3)
			w.eventually("all nodes have the writes", w.statesEqual)
			node.compact(t, 1)
			node.stop()
			path := filepath.Join(node.o.Dir, lastGoodFile)
			if what == "snapshot" {
				path = node.snapshots(t)[0]
			}
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			newer := strings.Replace(string(text), "weir state 1\n", "weir state 99\n", 1)
			put := func(text string) {
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				if what == "snapshot" {
					updateSnapshotMeta(t, path)
				}
			}
			put(newer)
			node.start()
			w.eventually(what+": the newer format is refused", func() bool {
				return strings.Contains(node.up().Status().StopReason, state.ErrNewerFormat.Error())
			})
			leader.addServers(t, 10, 1)
			<-time.After(time.Minute)
			node.stop()
			if now, err := os.ReadFile(path); err != nil || string(now) != newer ||
				node.hasLogged("quarantine") || !node.hasLogged("Run the weir version that wrote the data") {
				t.Errorf("%s: %v; log: %q", what, err, node.lines())
			}
			put(string(text))
			node.start()
			w.eventually(what+": the newer version can still use the data", func() bool { return w.statesEqual() && node.hasReplayedLog() })
		}
	})
}

// A recovery started by a newer version is left to that version. Unknown fields are ignored.
func TestRecoveryFileFromNewerVersion(t *testing.T) {
	t.Parallel()
	o := Options{Dir: t.TempDir()}
	for text, want := range map[string]uint32{`{"epoch":3}`: 3, `{"epoch":4,"by":"alice"}`: 4, `{"epoch":5,"version":2}`: 0} {
		if err := os.WriteFile(o.recoveryPath(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if epoch, err := o.pendingRecoveryEpoch(); epoch != want || errors.Is(err, state.ErrNewerFormat) != (want == 0) {
			t.Errorf("%s: epoch %d, %v", text, epoch, err)
		}
	}
}

// withLog opens the log of a stopped node and calls f with it and its first and last index.
func (n *testNode) withLog(t *testing.T, f func(log raft.LogStore, first, last uint64)) {
	t.Helper()
	log, err := openBolt(n.o.Host, n.o.storePath())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	first, firstErr := log.FirstIndex()
	last, err := log.LastIndex()
	err = errors.Join(firstErr, err)
	if err != nil {
		t.Fatal(err)
	}
	f(log, first, last)
}

// The log has no gap after a snapshot was installed, nor if it had one at the start.
func TestLogHasNoGap(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		_, away := catchUpBySnapshot(t, w)
		away.stop()
		check := func(log raft.LogStore, first, last uint64) {
			if err := checkLog(log, first-1); err != nil {
				t.Errorf("entries %d to %d: %v", first, last, err)
			}
		}
		away.withLog(t, check)
		away.withLog(t, func(log raft.LogStore, _, _ uint64) {
			if err := log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}); err != nil {
				t.Fatal(err)
			}
		})
		away.start()
		w.eventually("the node replays its log", func() bool { return w.statesEqual() && away.hasReplayedLog() })
		away.stop()
		away.withLog(t, check)
		if away.hasLogged("quarantine") {
			t.Errorf("unexpected log: %q", away.lines())
		}
	})
}
