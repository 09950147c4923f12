package consensus

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
)

// brokenStore is an in-memory store whose operations call hook.
type brokenStore struct {
	*raft.InmemStore
	hook func() error
}

func (b *brokenStore) StoreLogs(l []*raft.Log) error {
	if err := b.hook(); err != nil {
		return err
	}
	return b.InmemStore.StoreLogs(l)
}

func (b *brokenStore) SetUint64(key []byte, v uint64) error {
	if err := b.hook(); err != nil {
		return err
	}
	return b.InmemStore.SetUint64(key, v)
}

func (b *brokenStore) GetLog(i uint64, l *raft.Log) error {
	if err := b.hook(); err != nil {
		return err
	}
	return b.InmemStore.GetLog(i, l)
}

// errorRecorder collects the errors reported by a failStopStore or fsm.
type errorRecorder struct{ messages []string }

func (f *errorRecorder) add(err error) { f.messages = append(f.messages, err.Error()) }

func TestFailStopPassesThrough(t *testing.T) {
	t.Parallel()
	f := &errorRecorder{}
	g := newFailStopStore(&brokenStore{raft.NewInmemStore(), func() error { return nil }}, time.Minute, f.add)
	g.raftStarted.Store(true)
	var l raft.Log
	err := errors.Join(g.StoreLog(&raft.Log{Index: 1, Data: []byte("a")}), g.StoreLog(&raft.Log{Index: 2}), g.GetLog(1, &l), g.DeleteRange(2, 2),
		g.Set([]byte("k"), []byte("v")), g.SetUint64([]byte("n"), 7))
	if err != nil || string(l.Data) != "a" {
		t.Fatalf("%q, %v", l.Data, err)
	}
	if err := g.GetLog(9, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("no entry: %v", err)
	}
	v, _ := g.Get([]byte("k"))
	n, _ := g.GetUint64([]byte("n"))
	first, _ := g.FirstIndex()
	last, _ := g.LastIndex()
	if string(v) != "v" || n != 7 || first != 1 || last != 1 || len(f.messages) != 0 {
		t.Errorf("%q %d %d %d %v", v, n, first, last, f.messages)
	}
}

func TestFailStopFailsOnceAndPermanently(t *testing.T) {
	t.Parallel()
	for what, hook := range map[string]func() error{
		"disk full": func() error { return errors.New("disk full") },
		"bad page":  func() error { panic("bad page") },
	} {
		f := &errorRecorder{}
		calls := 0
		g := newFailStopStore(&brokenStore{raft.NewInmemStore(), func() error { calls++; return hook() }}, time.Minute, f.add)
		for range 3 {
			if err := g.StoreLog(&raft.Log{Index: 1}); err == nil {
				t.Errorf("%s: no error", what)
			}
		}
		if len(f.messages) != 1 || !strings.Contains(f.messages[0], what) || calls != 1 {
			t.Errorf("%s: %d calls, logged %q", what, calls, f.messages)
		}
	}
}

// A hung write times out, and no later write succeeds, even after the hung one completes.
func TestFailStopStaysFailedAfterHungWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &errorRecorder{}
		disk := make(chan struct{})
		under := &brokenStore{raft.NewInmemStore(), func() error { <-disk; return nil }}
		g := newFailStopStore(under, storeTimeout, f.add)
		start := time.Now()
		if err := g.StoreLog(&raft.Log{Index: 1}); err == nil || time.Since(start) != storeTimeout {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
		settled := make(chan struct{})
		go func() {
			g.inFlightCalls.Wait()
			close(settled)
		}()
		synctest.Wait()
		select {
		case <-settled:
			t.Error("store is idle during a write")
		default:
		}
		close(disk)
		<-settled
		if err := g.StoreLog(&raft.Log{Index: 2}); !errors.Is(err, errStoreFailed) {
			t.Errorf("afterwards: %v", err)
		}
		if last, _ := under.LastIndex(); last != 1 || len(f.messages) != 1 {
			t.Errorf("last index %d; errors %q", last, f.messages)
		}
	})
}

// Where hashicorp/raft would panic, the call blocks until release and then returns no error. If Raft cannot continue,
// the goroutine exits.
func TestFailStopBlocksWhereRaftPanics(t *testing.T) {
	t.Parallel()
	calls := map[string]func(*failStopStore) error{
		"term":  func(g *failStopStore) error { return g.SetUint64([]byte("CurrentTerm"), 2) },
		"entry": func(g *failStopStore) error { return g.GetLog(1, &raft.Log{}) },
	}
	for what, call := range calls {
		synctest.Test(t, func(t *testing.T) {
			g := newFailStopStore(&brokenStore{raft.NewInmemStore(), func() error { return errors.New("EIO") }}, storeTimeout, (&errorRecorder{}).add)
			g.raftStarted.Store(true)
			ended := make(chan struct{})
			answered := false
			go func() {
				defer close(ended)
				answered = call(g) == nil
			}()
			synctest.Wait()
			select {
			case <-ended:
				t.Errorf("%s: returned before release", what)
			default:
			}
			g.unblockFailedCalls()
			g.unblockFailedCalls()
			<-ended
			if answered != (what == "term") {
				t.Errorf("%s: answered: %t", what, answered)
			}
		})
		unarmed := newFailStopStore(&brokenStore{raft.NewInmemStore(), func() error { return errors.New("EIO") }}, storeTimeout, (&errorRecorder{}).add)
		if err := call(unarmed); err == nil {
			t.Errorf("%s: unarmed store returned no error", what)
		}
	}
}

// fakeReplication mimics hashicorp/raft's replication goroutines.
type fakeReplication struct{ guard *failStopStore }

func (r fakeReplication) setNewLogs() error { return r.guard.GetLog(1, &raft.Log{}) }

// Replication goroutines do get the error, because other goroutines wait for them to exit normally.
func TestFailStopReturnsErrorToReplication(t *testing.T) {
	t.Parallel()
	g := newFailStopStore(&brokenStore{raft.NewInmemStore(), func() error { return errors.New("EIO") }}, storeTimeout, (&errorRecorder{}).add)
	g.raftStarted.Store(true)
	for range 2 {
		if err := (fakeReplication{g}).setNewLogs(); err == nil {
			t.Error("no error")
		}
	}
}

// memorySink is an in-memory raft.SnapshotSink.
type memorySink struct {
	io.Writer
	closed, cancelled bool
}

func (s *memorySink) ID() string    { return "1" }
func (s *memorySink) Close() error  { s.closed = true; return nil }
func (s *memorySink) Cancel() error { s.cancelled = true; return nil }

func TestFSMAppliesLogAndStops(t *testing.T) {
	t.Parallel()
	f := &errorRecorder{}
	m := (&Options{decodeCommand: state.Decode}).newFSM(f.add)
	b, err := (&state.Command{Change: &state.RaiseRecoveryEpoch{To: 3}}).Encode()
	if err != nil {
		t.Fatal(err)
	}
	if r, ok := m.Apply(&raft.Log{Index: 4, Data: b}).(state.Result); !ok || r.Index != 4 || m.state().Cluster().Epoch != 3 {
		t.Fatalf("%+v", r)
	}
	snap, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	_, broken := io.Pipe()
	broken.Close()
	whole := &memorySink{Writer: &text}
	half := &memorySink{Writer: broken}
	if err := snap.Persist(whole); err != nil || !whole.closed || whole.cancelled {
		t.Errorf("%v, %+v", err, whole)
	}
	if err := snap.Persist(half); err == nil || half.closed || !half.cancelled {
		t.Errorf("%v, %+v", err, half)
	}
	snap.Release()

	other := (&Options{decodeCommand: state.Decode}).newFSM(f.add)
	if err := other.Restore(io.NopCloser(&text)); err != nil || other.state().Index() != 4 {
		t.Fatalf("%v, index %d", err, other.state().Index())
	}
	for range 2 {
		if _, stopped := m.Apply(&raft.Log{Index: 5, Data: b[1:]}).(error); !stopped {
			t.Error("Apply continued after a corrupt entry")
		}
	}
	if _, err := m.Snapshot(); err == nil || m.state().Index() != 4 || len(f.messages) != 1 || !strings.Contains(f.messages[0], "log entry 5") {
		t.Errorf("%v at %d, logged %q", err, m.state().Index(), f.messages)
	}
	if err := other.Restore(io.NopCloser(strings.NewReader("?"))); !errors.Is(err, state.ErrCorruptSnapshot) || other.state().Index() != 4 {
		t.Errorf("Restore of a corrupt snapshot: %v at index %d", err, other.state().Index())
	}
}
