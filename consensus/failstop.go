package consensus

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/internal/durable"
)

// storeTimeout limits one store operation. Heartbeats continue while the leader's disk hangs, so without a timeout no
// new leader would ever be elected (hashicorp/raft issue 503).
const storeTimeout = 5 * time.Second

// raftStore holds the Raft log, the current term and the vote.
type raftStore interface {
	raft.LogStore
	raft.StableStore
}

// errStoreFailed is returned by a failStopStore after its first failure.
var errStoreFailed = errors.New("the Raft store is disabled after an earlier disk error")

// failStopStore wraps the store so that a failing, hanging or corrupt disk ends the Raft instance but never the process.
//
//   - A call that exceeds the timeout fails, and so do all later calls: a write
//     that lands late must not be followed by another. A new instance may open
//     the same file only when no call is in flight.
//   - The first error is passed to onError. This also restarts a follower after
//     a failed append, when hashicorp/raft's cached last entry no longer matches
//     the store.
//   - Where hashicorp/raft would panic on an error (term, vote, committed
//     entries), the call blocks until release. By then the node is disconnected,
//     so term and vote writes can report success, which lets pending requests
//     finish. A failed read of an entry ends the calling goroutine.
//   - A panic or memory fault in the store, which corrupt bbolt files cause,
//     becomes an error.
type failStopStore struct {
	inner                raftStore
	timeout              time.Duration
	onError              func(error)
	raftStarted          atomic.Bool // once set, a store error that would make hashicorp/raft panic blocks the caller instead of being returned
	failed               atomic.Bool
	panicked             atomic.Bool    // a call has panicked, and may have left the mutexes of inner locked
	inFlightCalls        sync.WaitGroup // running store calls; call Wait only after failed is set, when no new ones start
	unblockFailedCallsCh chan struct{}
	unblockOnce          sync.Once
}

func newFailStopStore(inner raftStore, timeout time.Duration, onError func(error)) *failStopStore {
	return &failStopStore{inner: inner, timeout: timeout, onError: onError, unblockFailedCallsCh: make(chan struct{})}
}

// unblockFailedCalls releases the store calls that blockIfRaftWouldPanic has blocked. All connections must be closed first, or
// Raft could send a vote that is not on disk.
func (s *failStopStore) unblockFailedCalls() {
	s.unblockOnce.Do(func() { close(s.unblockFailedCallsCh) })
}

// do runs f, the Raft store operation named op, with the store timeout.
func (s *failStopStore) do(op string, f func() error) error {
	if s.failed.Load() {
		return fmt.Errorf("%s: %w", op, errStoreFailed)
	}
	result := make(chan error, 1)
	s.inFlightCalls.Go(func() {
		err := catchPanic(f)
		if errors.Is(err, errStorePanic) {
			s.panicked.Store(true)
		}
		result <- err
	})
	err := durable.Wait(result, s.timeout)
	if errors.Is(err, durable.ErrTimeout) {
		err = fmt.Errorf("disk operation timed out after %v", s.timeout)
	}
	if err == nil || isNotFound(err) {
		return err // return "not found" unwrapped, because hashicorp/raft compares the error text
	}
	err = fmt.Errorf("%s: %w", op, err)
	if s.failed.CompareAndSwap(false, true) {
		s.onError(err)
	}
	return err
}

// isNotFound reports whether err means that an entry or key is missing, which is not a failure. Stores report a missing
// key only by this error text.
func isNotFound(err error) bool {
	return errors.Is(err, raft.ErrLogNotFound) || err.Error() == "not found"
}

var errStorePanic = errors.New("panic while accessing the Raft log")

// catchPanic runs f and converts a panic or memory fault into an error. Truncating a memory-mapped file causes such a
// fault.
func catchPanic(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", errStorePanic, p)
		}
	}()
	return f()
}

// blockIfRaftWouldPanic reports whether hashicorp/raft would panic on err. If so, it first blocks until unblockFailedCalls is
// called.
func (s *failStopStore) blockIfRaftWouldPanic(err error) bool {
	if err == nil || isNotFound(err) || !s.raftStarted.Load() {
		return false
	}
	<-s.unblockFailedCallsCh
	return true
}

// doTermOrVoteWrite runs a write of the Raft term or vote with the store timeout. On an error that would make
// hashicorp/raft panic, it blocks until unblockFailedCalls and returns nil.
func (s *failStopStore) doTermOrVoteWrite(op string, f func() error) error {
	if err := s.do(op, f); !s.blockIfRaftWouldPanic(err) {
		return err
	}
	return nil
}

// doCriticalLogRead runs, with the store timeout, a read of log entries that Raft cannot continue without. On an error
// that would make hashicorp/raft panic, it blocks until unblockFailedCalls and ends the goroutine.
func (s *failStopStore) doCriticalLogRead(op string, f func() error) error {
	err := s.do(op, f)
	if s.blockIfRaftWouldPanic(err) {
		runtime.Goexit() // exit the goroutine, running hashicorp/raft's deferred calls so that shutdown can complete
	}
	return err
}

// runOpWithResult runs an operation that returns a value. A value that arrives after the timeout is discarded.
func runOpWithResult[T any](run func(string, func() error) error, op string, f func() (T, error)) (T, error) {
	got := make(chan T, 1)
	err := run(op, func() error {
		v, err := f()
		got <- v
		return err
	})
	var zero T
	if err != nil {
		return zero, err
	}
	return <-got, nil
}

// FirstIndex implements raft.LogStore.
func (s *failStopStore) FirstIndex() (uint64, error) {
	return runOpWithResult(s.do, "read first Raft log index", s.inner.FirstIndex)
}

// LastIndex implements raft.LogStore.
func (s *failStopStore) LastIndex() (uint64, error) {
	return runOpWithResult(s.do, "read last Raft log index", s.inner.LastIndex)
}

// GetLog implements raft.LogStore.
func (s *failStopStore) GetLog(index uint64, l *raft.Log) error {
	run := s.doCriticalLogRead
	if onReplicationGoroutine() {
		run = s.do
	}
	got, err := runOpWithResult(run, fmt.Sprintf("read Raft log entry %d", index), func() (raft.Log, error) {
		var entry raft.Log // read into a local, so that a read that outlives its timeout cannot modify the caller's l
		err := s.inner.GetLog(index, &entry)
		return entry, err
	})
	if err == nil {
		*l = got
	}
	return err
}

// onReplicationGoroutine reports whether the caller is one of hashicorp/raft's replication goroutines. They handle
// errors properly, and ending one with Goexit would leave other goroutines waiting for it forever.
func onReplicationGoroutine() bool {
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers[:])])
	for {
		f, more := frames.Next()
		if strings.HasSuffix(f.Function, ".setNewLogs") || strings.HasSuffix(f.Function, ".setPreviousLog") {
			return true
		}
		if !more {
			return false
		}
	}
}

// StoreLog implements raft.LogStore.
func (s *failStopStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *failStopStore) StoreLogs(logs []*raft.Log) error {
	return s.do("append to Raft log", func() error { return s.inner.StoreLogs(logs) })
}

// DeleteRange implements raft.LogStore.
func (s *failStopStore) DeleteRange(first, last uint64) error {
	return s.do("truncate Raft log", func() error { return s.inner.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (s *failStopStore) Set(key, val []byte) error {
	return s.doTermOrVoteWrite("write Raft vote", func() error { return s.inner.Set(key, val) })
}

// Get implements raft.StableStore.
func (s *failStopStore) Get(key []byte) ([]byte, error) {
	return runOpWithResult(s.do, "read Raft vote", func() ([]byte, error) { return s.inner.Get(key) })
}

// SetUint64 implements raft.StableStore.
func (s *failStopStore) SetUint64(key []byte, val uint64) error {
	return s.doTermOrVoteWrite("write Raft term", func() error { return s.inner.SetUint64(key, val) })
}

// GetUint64 implements raft.StableStore.
func (s *failStopStore) GetUint64(key []byte) (uint64, error) {
	return runOpWithResult(s.do, "read Raft term", func() (uint64, error) { return s.inner.GetUint64(key) })
}
