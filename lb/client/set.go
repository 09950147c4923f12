package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/listen"
)

// A Set tracks all client connections of one protocol. Its methods are safe for concurrent use.
type Set struct {
	generation      atomic.Uint64 // number of the current generation
	draining        atomic.Bool
	keepIdleOnDrain atomic.Bool             // see SetKeepIdleOnDrain
	ipDrain         atomic.Pointer[ipDrain] // see DrainIPs; nil if none
	accepted        atomic.Uint64
	pending         atomic.Int64 // accepted but not yet in conns
	workers         workerPool
	trimmer         trimmer
	onClosed        func()

	mu              sync.Mutex
	listenersClosed bool // Drain has stopped accepting
	conns           map[*Conn]struct{}
	closed          bool
	empty           chan struct{} // closed when the last connection ends after Drain or Close
	noneToShed      struct {      // caches a fruitless ShedIdle for one millisecond, in which hundreds may call it
		at        int32
		idleCount int
	}
}

// NewSet returns an empty set. serve handles one connection and must call Add and Remove. onClosed is called when the
// last connection is gone after Close.
func NewSet(serve func(net.Conn, *listen.Socket), onClosed func()) *Set {
	s := &Set{onClosed: onClosed, conns: map[*Conn]struct{}{}, empty: make(chan struct{})}
	s.workers.handle, s.workers.onSpawn = serve, s.trimmer.record
	return s
}

// Accept serves a connection on its own goroutine.
func (s *Set) Accept(nc net.Conn, socket *listen.Socket) {
	s.pending.Add(1)
	s.workers.dispatch(connTask{conn: nc, socket: socket})
}

// NextNumber allocates a connection number for a client that has no connection.
func (s *Set) NextNumber() uint64 { return s.accepted.Add(1) }

// SkipNumbers skips the connection numbers that the old process has used.
func (s *Set) SkipNumbers(numbers uint64) { s.accepted.Add(numbers) }

// Add registers an accepted connection and reports whether it may be served. Pass nil for a connection that failed to
// initialize.
func (s *Set) Add(c *Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending.Add(-1)
	if d := s.ipDrain.Load(); s.closed || c == nil || d.covers(c) && d.closed {
		s.signalEmpty()
		return false
	}
	s.conns[c] = struct{}{}
	return true
}

// Remove unregisters a connection.
func (s *Set) Remove(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.signalEmpty()
	if s.closed && len(s.conns) == 0 {
		s.onClosed()
	}
}

// signalEmpty closes s.empty once a drained or closed set has no connections. s.mu must be held.
func (s *Set) signalEmpty() {
	if !s.listenersClosed && !s.closed || len(s.conns) > 0 || s.pending.Load() > 0 {
		return
	}
	select {
	case <-s.empty:
	default:
		close(s.empty)
	}
}

// SetGeneration sets the configuration generation that connections must bind to.
func (s *Set) SetGeneration(number uint64) { s.generation.Store(number) }

// WakeIdle makes idle connections check whether they may stay open: the set may be draining, their listener may have
// been removed, or the rules for their client may have changed.
func (s *Set) WakeIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.wake()
	}
}

// clearWake clears the Interrupt caused by wake and sets the state.
func (s *Set) clearWake(c *Conn, state int32) {
	s.mu.Lock() // wait for wake's Interrupt call
	defer s.mu.Unlock()
	c.ClearInterrupt()
	c.state.Store(state)
}

// SetKeepIdleOnDrain makes Drain give idle connections their full keepalive_timeout. Use it when nothing is waiting for
// the process to exit.
func (s *Set) SetKeepIdleOnDrain(on bool) { s.keepIdleOnDrain.Store(on) }

// Drain calls stop to stop accepting connections, and returns when the last one has closed or ctx is done. Idle
// connections wait briefly for one last request.
func (s *Set) Drain(ctx context.Context, stop func() error) error {
	s.draining.Store(true)
	s.WakeIdle()
	err := stop()
	s.mu.Lock()
	s.listenersClosed = true
	s.signalEmpty()
	s.mu.Unlock()
	select {
	case <-s.empty:
		return err
	case <-ctx.Done():
		return errors.Join(err, ctx.Err())
	}
}

// SetDraining starts or stops asking clients to disconnect, as Drain does. New connections are still accepted.
func (s *Set) SetDraining(on bool) {
	s.draining.Store(on)
	s.WakeIdle()
}

// Draining reports whether clients are being asked to disconnect.
func (s *Set) Draining() bool { return s.draining.Load() }

// closeWaitTimeout is how long Close waits for the connections that it has shut down.
const closeWaitTimeout = time.Second

// Close shuts down all connections and waits until active requests have been logged. It must be called only once, after
// the last Accept.
func (s *Set) Close() {
	s.mu.Lock()
	s.closed = true
	for c := range s.conns {
		c.Shutdown() // its goroutine notices and exits, which also ends the upstream request
	}
	last := len(s.conns) == 0
	s.mu.Unlock()
	s.workers.stop()
	if last {
		s.onClosed()
		return
	}
	select {
	case <-s.empty:
	case <-time.After(closeWaitTimeout):
	}
}

// Count returns the number of open connections and the total accepted.
func (s *Set) Count() (open, accepted int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(len(s.conns)), int64(s.accepted.Load())
}

// Trim returns memory left by past connections to the OS. It is called once a second.
func (s *Set) Trim() { s.trimmer.trim() }
