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
)

// storeTimeout limits one store operation. Heartbeats continue while the leader's disk hangs, so without a timeout no
// new leader would ever be elected (hashicorp/raft issue 503).
const storeTimeout = 5 * time.Second

// store holds the Raft log, the current term and the vote.
type store interface {
	raft.LogStore
	raft.StableStore
}

// errStoreFailed is returned by a failStop after its first failure.
var errStoreFailed = errors.New("the disk has failed before")

// failStop wraps the store so that a failing, hanging or corrupt disk ends the Raft instance but never the process.
//
//   - A call that exceeds the timeout fails, and so do all later calls: a write
//     that lands late must not be followed by another. A new instance may open
//     the same file only after idle reports that no call is in flight.
//   - The first error is passed to onError. This also restarts a follower after
//     a failed append, when hashicorp/raft's cached last entry no longer matches
//     the store.
//   - Where hashicorp/raft would panic on an error (term, vote, committed
//     entries), the call blocks until release. By then the node is disconnected,
//     so term and vote writes can report success, which lets pending requests
//     finish. A failed read of an entry ends the calling goroutine.
//   - A panic or memory fault in the store, which corrupt bbolt files cause,
//     becomes an error.
type failStop struct {
	inner    store
	timeout  time.Duration
	onError  func(error)
	armed    atomic.Bool // set when Raft starts; until then errors are returned normally
	failed   atomic.Bool
	inFlight sync.WaitGroup
	released chan struct{}
	once     sync.Once
}

func newFailStop(inner store, timeout time.Duration, onError func(error)) *failStop {
	return &failStop{inner: inner, timeout: timeout, onError: onError, released: make(chan struct{})}
}

// release unblocks the calls that hit a fatal error. All connections must be closed first, or a vote that is not on
// disk could be sent.
func (g *failStop) release() { g.once.Do(func() { close(g.released) }) }

// idle returns a channel that is closed when no call is in flight. Use it only after failed is set, when no new calls
// start.
func (g *failStop) idle() <-chan struct{} {
	done := make(chan struct{})
	go func() {
		g.inFlight.Wait()
		close(done)
	}()
	return done
}

// do runs a store operation with the timeout.
func (g *failStop) do(op string, f func() error) error {
	if g.failed.Load() {
		return fmt.Errorf("%s: %w", op, errStoreFailed)
	}
	result := make(chan error, 1)
	g.inFlight.Add(1)
	go func() {
		defer g.inFlight.Done()
		result <- catchPanic(f)
	}()
	err := g.await(result)
	if err == nil || isNotFound(err) {
		return err // not wrapped: hashicorp/raft compares the error text
	}
	err = fmt.Errorf("%s: %w", op, err)
	if g.failed.CompareAndSwap(false, true) {
		g.onError(err)
	}
	return err
}

// await waits for a result until the timeout. It counts ticks rather than elapsed time, so that a paused process, as in
// a VM migration, sees one tick instead of a hung disk.
func (g *failStop) await(result <-chan error) error {
	const ticks = 10
	tick := time.NewTicker(g.timeout / ticks)
	defer tick.Stop()
	for range ticks {
		select {
		case err := <-result:
			return err
		case <-tick.C:
		}
	}
	return fmt.Errorf("the disk has not answered for %v", g.timeout)
}

// isNotFound reports whether err means that an entry or key is missing, which is not a failure. Stores report a missing
// key only by this error text.
func isNotFound(err error) bool {
	return errors.Is(err, raft.ErrLogNotFound) || err.Error() == "not found"
}

// catchPanic runs f and converts a panic or memory fault into an error. Truncating a memory-mapped file causes such a
// fault.
func catchPanic(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the Raft log cannot be read: %v", p)
		}
	}()
	return f()
}

// blockIfFatal reports whether hashicorp/raft would panic on err. If so, it first blocks until release.
func (g *failStop) blockIfFatal(err error) bool {
	if err == nil || isNotFound(err) || !g.armed.Load() {
		return false
	}
	<-g.released
	return true
}

// doStableWrite is like do, for writes of the term and the vote.
func (g *failStop) doStableWrite(op string, f func() error) error {
	if err := g.do(op, f); !g.blockIfFatal(err) {
		return err
	}
	return nil
}

// doRequiredRead is like do, for entries that Raft cannot continue without.
func (g *failStop) doRequiredRead(op string, f func() error) error {
	err := g.do(op, f)
	if g.blockIfFatal(err) {
		runtime.Goexit() // runs hashicorp/raft's deferred calls, so that shutdown can complete
	}
	return err
}

// doValue runs an operation that returns a value. A value that arrives after the timeout is discarded.
func doValue[T any](run func(string, func() error) error, op string, f func() (T, error)) (T, error) {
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
func (g *failStop) FirstIndex() (uint64, error) {
	return doValue(g.do, "read first index", g.inner.FirstIndex)
}

// LastIndex implements raft.LogStore.
func (g *failStop) LastIndex() (uint64, error) {
	return doValue(g.do, "read last index", g.inner.LastIndex)
}

// GetLog implements raft.LogStore.
func (g *failStop) GetLog(index uint64, l *raft.Log) error {
	run := g.doRequiredRead
	if calledFromReplication() {
		run = g.do
	}
	got, err := doValue(run, fmt.Sprintf("read log entry %d", index), func() (raft.Log, error) {
		var entry raft.Log // a read that times out must not write to l later
		err := g.inner.GetLog(index, &entry)
		return entry, err
	})
	if err == nil {
		*l = got
	}
	return err
}

// calledFromReplication reports whether the caller is one of hashicorp/raft's replication goroutines. They handle
// errors properly, and ending one with Goexit would leave other goroutines waiting for it forever.
func calledFromReplication() bool {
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
func (g *failStop) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (g *failStop) StoreLogs(logs []*raft.Log) error {
	return g.do("write log", func() error { return g.inner.StoreLogs(logs) })
}

// DeleteRange implements raft.LogStore.
func (g *failStop) DeleteRange(first, last uint64) error {
	return g.do("cut log", func() error { return g.inner.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (g *failStop) Set(key, val []byte) error {
	return g.doStableWrite("write vote", func() error { return g.inner.Set(key, val) })
}

// Get implements raft.StableStore.
func (g *failStop) Get(key []byte) ([]byte, error) {
	return doValue(g.do, "read vote", func() ([]byte, error) { return g.inner.Get(key) })
}

// SetUint64 implements raft.StableStore.
func (g *failStop) SetUint64(key []byte, val uint64) error {
	return g.doStableWrite("write term", func() error { return g.inner.SetUint64(key, val) })
}

// GetUint64 implements raft.StableStore.
func (g *failStop) GetUint64(key []byte) (uint64, error) {
	return doValue(g.do, "read term", func() (uint64, error) { return g.inner.GetUint64(key) })
}
