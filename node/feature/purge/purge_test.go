package purge

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

// testNode is a Service that records what it purges.
type testNode struct {
	*Service
	stop func()

	mu      sync.Mutex
	running bool
	purged  []string
	fault   error // makes its purges fail

	syncFault error // makes flushing them fail
}

// testCluster has the nodes "a", "b" and "c". It is for floods, edited logs and failing caches; cluster-test/simulation has whole nodes.
type testCluster struct {
	t     *testing.T
	log   *storetest.Log
	nodes map[string]*testNode
}

func newTestCluster(t *testing.T) *testCluster {
	c := &testCluster{t, storetest.NewLog(t), map[string]*testNode{"a": {}, "b": {}, "c": {}}}
	for id := range c.nodes {
		c.start(id, t.TempDir())
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.stop()
		}
	})
	return c
}

// start starts a new process of a node.
func (c *testCluster) start(id, dir string) {
	n := c.nodes[id]
	n.mu.Lock()
	defer n.mu.Unlock()
	files := &durable.Dir{Path: dir}
	c.t.Cleanup(files.Close)
	n.Service = New(Options{
		SelfID: id, Files: files, Store: c.log.NewNode(nil), Log: errorlog.NewFuncLogger(errorlog.Notice, func(errorlog.Level, uint64, string) {}),
		OtherNodeIDs: func() []string {
			return slices.DeleteFunc([]string{"a", "b", "c"}, func(o string) bool { return o == id })
		},
		CallNode: func(ctx context.Context, to string, body []byte) error {
			peer := c.nodes[to]
			peer.mu.Lock()
			running := peer.running
			s := peer.Service
			peer.mu.Unlock()
			if !running || ctx.Err() != nil {
				return errors.New("unreachable")
			}
			_, err := s.HandleRPC(ctx, body)
			return err
		},
		PurgeLocalCache: func(p Purge) error {
			n.mu.Lock()
			defer n.mu.Unlock()
			if n.fault != nil {
				return n.fault
			}
			n.purged = append(n.purged, p.Zone+" "+string(p.Key))
			return nil
		},
		SyncLocalCache: func([]Purge) error {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.syncFault
		},
	})
	n.running = true
	ctx, cancel := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	n.Start(ctx, tasks.Go)
	n.stop = func() {
		cancel()
		tasks.Wait()
		n.mu.Lock()
		defer n.mu.Unlock()
		n.running = false
	}
}

func (c *testCluster) restart(id string) {
	c.nodes[id].stop()
	c.start(id, c.nodes[id].opts.Files.Path)
}

// purged lets the cluster settle, and returns what a node has purged since the last call.
func (c *testCluster) purged(id string) []string {
	<-time.After(time.Minute)
	n := c.nodes[id]
	n.mu.Lock()
	defer n.mu.Unlock()
	list := n.purged
	n.purged = nil
	return list
}

func (c *testCluster) expect(id string, want ...string) {
	c.t.Helper()
	if got := c.purged(id); !slices.Equal(got, want) {
		c.t.Errorf("node %s purged %.200q, want %q", id, got, want)
	}
}

func TestOutboxSurvivesRestartWithoutQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.log.NoQuorum.Store(true)
		c.nodes["c"].stop()
		if _, err := c.nodes["a"].Broadcast(t.Context(), nil, Purge{"z", []byte("/1")}); err == nil {
			t.Error("committed without a quorum")
		}
		c.expect("b", "z /1")
		c.nodes["a"].Enqueue(Purge{"z", []byte("/2")}) // possibly still queued at the restart
		c.restart("a")
		c.expect("b", "z /2")
		c.restart("c")
		c.expect("c", "z /1", "z /2") // sent again, although nothing can be committed
		c.log.NoQuorum.Store(false)
		c.expect("c")
		c.expect("b")
		if c.log.State().Index() == 0 {
			t.Error("the outbox was not committed")
		}
	})
}

// flood makes node "a" purge more long keys in zone "big" than the log or the outbox holds.
func (c *testCluster) flood() {
	for i := range 60 {
		c.nodes["a"].Broadcast(c.t.Context(), nil, Purge{"big", fmt.Appendf(nil, "/%030000d", i)}) //nolint:errcheck // the callers check the effects
	}
}

func TestFullLogPurgesWholeZone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.nodes["c"].stop()
		c.flood()
		c.nodes["a"].Enqueue(Purge{"small", []byte("/1")})
		if got := c.purged("b"); len(got) != 61 {
			t.Errorf("the running node applied %d purges, want 61", len(got))
		}
		size := 0
		for _, doc := range c.log.State().Documents("purge/") {
			size += len(doc.Data)
		}
		if size > maxLogSize+1000 {
			t.Errorf("the log has %d bytes", size)
		}
		c.restart("c")
		if got := c.purged("c"); got[0] != "big *" || got[len(got)-1] != "small /1" || slices.Contains(got, "small *") {
			t.Errorf("purged %.20q", got)
		}
	})
}

func TestFullOutboxPurgesWholeZone(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.log.NoQuorum.Store(true)
		c.nodes["c"].stop()
		c.flood()
		if info, err := os.Stat(filepath.Join(c.nodes["a"].opts.Files.Path, stateFile)); err != nil || info.Size() > maxPendingPurgeBytes+1000 {
			t.Errorf("state file: %v, %v", info, err)
		}
		c.purged("b")
		c.restart("c")
		c.log.NoQuorum.Store(false)
		if got := c.purged("c"); got[0] != "big *" {
			t.Errorf("purged %.20q", got)
		}
		c.expect("b")
	})
}

func TestFullQueuePurgesWholeZone(t *testing.T) {
	t.Parallel()
	s := New(Options{Files: &durable.Dir{}, Log: errorlog.NewFuncLogger(errorlog.Emerg, nil)})
	s.running = true
	for i := range 50_000 {
		s.Enqueue(Purge{"z", fmt.Append(nil, "/", i)})
	}
	if q := s.unsentPurges; q.size > maxPendingPurgeBytes || string(q.Purges[0].Key) != "*" {
		t.Errorf("the queue has %d bytes and starts with %q", q.size, q.Purges[0].Key)
	}
}

// After a quorum recovery, the log may reuse the numbers of entries that a node has applied.
func TestDivergedLogIsAppliedAgain(t *testing.T) {
	t.Parallel()
	for _, applied := range []uint64{1, 5} { // the new log is as long as the lost one, or shorter
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t)
			c.nodes["c"].stop()
			c.nodes["c"].updateStateFile(func(s *savedState) { s.Applied = logPosition{Number: applied, ID: "lost"} })
			c.nodes["a"].Enqueue(Purge{"z", []byte("/1")})
			c.expect("b", "z /1")
			c.restart("c")
			c.expect("c", "z /1")
		})
	}
}

// A node that crashes may restart with an older copy of the same log.
func TestOlderCopyOfLogIsNotAppliedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		c.nodes["c"].stop()
		c.nodes["a"].Enqueue(Purge{"z", []byte("/1")})
		c.expect("b", "z /1")
		olderHead := c.log.State().Document(purgeLogHeaderKey).Data
		c.nodes["a"].Enqueue(Purge{"z", []byte("/2")})
		c.expect("b", "z /2")
		c.restart("c")
		c.expect("c", "z /1", "z /2")
		if _, err := c.nodes["a"].opts.Store.Write(t.Context(), store.Write{Key: purgeLogHeaderKey, Data: olderHead}); err != nil {
			t.Fatal(err)
		}
		c.restart("c")
		c.expect("c")
	})
}

func TestNewerFormatsAreLeftUntouched(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const newer = `{"version":2}`
		c := newTestCluster(t)
		a := c.nodes["a"]
		file := filepath.Join(a.opts.Files.Path, stateFile)
		_, err := a.opts.Store.Write(t.Context(), store.Write{Key: purgeLogHeaderKey, Data: []byte(newer)})
		err = errors.Join(err, os.WriteFile(file, []byte(newer), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		c.restart("a")
		c.nodes["c"].stop()
		_, commitErr := a.Broadcast(t.Context(), nil, Purge{"z", []byte("/1")})
		_, rpcErr := a.HandleRPC(t.Context(), []byte(newer))
		head, _, _ := a.opts.Store.Get(purgeLogHeaderKey)
		saved, _ := os.ReadFile(file)
		if !strings.Contains(fmt.Sprint(commitErr), "newer version") || rpcErr == nil || string(head) != newer || string(saved) != newer {
			t.Errorf("commit: %v, RPC: %v, head: %s, file: %s", commitErr, rpcErr, head, saved)
		}
	})
}
