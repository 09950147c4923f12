package client

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/lb/worker"
)

// A ConnSet tracks all client connections of one protocol. Its methods are safe for concurrent use.
type ConnSet struct {
	generation          atomic.Uint64 // number of the active configuration generation
	draining            atomic.Bool
	stopping            atomic.Bool             // Drain has been called
	keepIdleOnDrain     atomic.Bool             // idle connections keep their full keepalive_timeout during a drain
	ipDrain             atomic.Pointer[ipDrain] // the DrainIPs in progress, or nil
	leftAddrs           atomic.Pointer[ipDrain] // see SetLeftAddrs
	parkImmediately     atomic.Bool
	hasShed             atomic.Bool // some connection has Conn.wasShed
	numAccepted         atomic.Uint64
	numConnsAwaitingAdd atomic.Int64 // connections accepted but not yet added to conns
	serveConn           func(net.Conn, *listen.Socket)
	tasks               *task.Supervisor
	workers             worker.Pool[connTask]
	memTrimmer          memoryTrimmer
	quicBudget          quicBudget
	onAllClosed         func()
	host                host.Host

	mu                sync.Mutex
	listenersClosed   bool // Drain has closed the listeners, so no more connections are accepted
	conns             map[*Conn]struct{}
	quicConns         map[*Conn]*quicConn // for the QUIC connections in conns
	relayPool         *wire.RelayPool     // nil until RelayPool is called
	handshakes        map[netip.Addr]*handshakeLog
	closed            bool
	allConnsClosed    chan struct{} // closed when the last connection ends after Drain or Close
	nextShed          int64         // Shed does not scan the connections before this time, from wire.Now
	numShedCandidates int           // the result of its last scan
}

// NewSet returns an empty ConnSet. serve handles one connection and must call Add and Remove. onClosed is called when
// the last connection is gone after Close.
func NewSet(serve func(net.Conn, *listen.Socket), onClosed func()) *ConnSet {
	return &ConnSet{
		serveConn:      serve,
		onAllClosed:    onClosed,
		conns:          map[*Conn]struct{}{},
		quicConns:      map[*Conn]*quicConn{},
		handshakes:     map[netip.Addr]*handshakeLog{},
		allConnsClosed: make(chan struct{}),
	}
}

// SetTasks sets the supervisor of the goroutines that serve connections. Call it before Accept.
func (s *ConnSet) SetTasks(tasks *task.Supervisor) { s.tasks = tasks }

// SetHost sets the machine that the connections belong to. Call it before Accept.
func (s *ConnSet) SetHost(h host.Host) { s.host = h }

// Tasks returns the supervisor that was passed to SetTasks, or nil.
func (s *ConnSet) Tasks() *task.Supervisor { return s.tasks }

// Accept serves a connection on its own goroutine.
func (s *ConnSet) Accept(nc net.Conn, socket *listen.Socket) {
	s.numConnsAwaitingAdd.Add(1)
	s.dispatch(connTask{conn: nc, socket: socket})
}

// NextConnNumber allocates a $connection serial number for a client without an accepted connection, such as a UDP
// session.
func (s *ConnSet) NextConnNumber() uint64 { return s.numAccepted.Add(1) }

// AdvanceConnCounter advances the $connection counter past the numbers that the old process of a binary upgrade has used.
func (s *ConnSet) AdvanceConnCounter(numbers uint64) { s.numAccepted.Add(numbers) }

// Add registers an accepted connection and reports whether it may be served. Pass nil for a connection that failed to
// initialize.
func (s *ConnSet) Add(c *Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.numConnsAwaitingAdd.Add(-1)
	if c == nil || !s.mayServeNewConn(c) {
		s.signalIfAllConnsClosed()
		return false
	}
	s.conns[c] = struct{}{}
	if len(s.handshakes) > 0 {
		s.recordHandshake(c)
	}
	s.parkImmediately.Store(len(s.conns) >= minConnsToParkImmediately)
	return true
}

// mayServeNewConn reports whether a new connection may be served. s.mu must be held.
func (s *ConnSet) mayServeNewConn(c *Conn) bool {
	d := s.ipDrain.Load()
	return !s.closed && (!d.covers(c) || !d.connsShutDown)
}

// Remove unregisters a connection.
func (s *ConnSet) Remove(c *Conn) {
	c.releaseParkState()
	if c.Stream.TLS() != nil {
		s.memTrimmer.removeTLSConn()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
	s.parkImmediately.Store(len(s.conns) >= minConnsToParkImmediately)
	if q := s.quicConns[c]; q != nil {
		s.releaseQUICConnMemory(q)
		delete(s.quicConns, c)
	}
	s.signalIfAllConnsClosed()
	if s.closed && len(s.conns) == 0 {
		s.onAllClosed()
	}
}

// signalIfAllConnsClosed closes s.allConnsClosed once a drained or closed set has no connections. s.mu must be held.
func (s *ConnSet) signalIfAllConnsClosed() {
	if (!s.listenersClosed && !s.closed) || len(s.conns) > 0 || s.numConnsAwaitingAdd.Load() > 0 {
		return
	}
	select {
	case <-s.allConnsClosed:
	default:
		close(s.allConnsClosed)
	}
}

// SetGeneration sets the configuration generation that connections must bind to.
func (s *ConnSet) SetGeneration(number uint64) { s.generation.Store(number) }

// WakeIdle makes idle connections check whether they may stay open: the set may be draining, their listener may have
// been removed, or the rules for their client may have changed.
func (s *ConnSet) WakeIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.wake()
	}
	for _, q := range s.quicConns {
		q.controller.Wake()
	}
}

// clearInterruptAndSetState clears the read interrupt that Conn.wake set on an idle connection, and moves c to state.
func (s *ConnSet) clearInterruptAndSetState(c *Conn, state int32) {
	s.mu.Lock() // Conn.wake runs under s.mu, so locking it waits until the read interrupt has been set
	defer s.mu.Unlock()
	c.ClearInterrupt()
	c.state.Store(state)
}

// SetKeepIdleOnDrain makes Drain give idle connections their full keepalive_timeout. Use it when nothing is waiting for
// the process to exit.
func (s *ConnSet) SetKeepIdleOnDrain(on bool) { s.keepIdleOnDrain.Store(on) }

// Drain calls stop to stop accepting connections, and returns when the last one has closed or ctx is done. Idle
// connections wait briefly for one last request.
func (s *ConnSet) Drain(ctx context.Context, stop func() error) error {
	s.stopping.Store(true)
	s.draining.Store(true)
	s.WakeIdle()
	err := stop()
	s.mu.Lock()
	s.listenersClosed = true
	s.signalIfAllConnsClosed()
	s.mu.Unlock()
	select {
	case <-s.allConnsClosed:
		return err
	case <-ctx.Done():
		return errors.Join(err, ctx.Err())
	}
}

// SetDraining starts or stops asking clients to disconnect, as Drain does. New connections are still accepted.
func (s *ConnSet) SetDraining(on bool) {
	s.draining.Store(on)
	s.WakeIdle()
}

// Draining reports whether clients are being asked to disconnect.
func (s *ConnSet) Draining() bool { return s.draining.Load() }

// RelayPool returns the event loops that relay tunnels and TCP sessions, and starts them on first use. Close stops them.
func (s *ConnSet) RelayPool() (pool *wire.RelayPool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, net.ErrClosed
	}
	if s.relayPool == nil {
		s.relayPool, err = wire.NewRelayPool(s.host, s.Tasks())
	}
	return s.relayPool, err
}

// closeWaitTimeout is how long Close waits for the connections that it has shut down.
const closeWaitTimeout = time.Second

// Close shuts down all connections and waits until active requests have been logged. It must be called only once, after
// the last Accept.
func (s *ConnSet) Close() {
	s.mu.Lock()
	s.closed = true
	for c := range s.conns {
		s.shutdown(c) // the connection's goroutine then exits, which also ends the upstream request
	}
	last := len(s.conns) == 0
	if s.relayPool != nil {
		defer s.relayPool.Close()
	}
	s.mu.Unlock()
	s.workers.Close()
	if last {
		s.onAllClosed()
		return
	}
	select {
	case <-s.allConnsClosed:
	case <-time.After(closeWaitTimeout):
	}
}

// Count returns the number of open connections and the total accepted.
func (s *ConnSet) Count() (open, accepted int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(len(s.conns)), int64(s.numAccepted.Load())
}

// CountUnused returns the number of connections that wait for their first request, or for the PROXY header or handshake to begin.
func (s *ConnSet) CountUnused() (unused int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		switch c.state.Load() {
		case stateQUIC:
			if _, hadRequest, _ := s.quicConns[c].controller.IdleTime(); !hadRequest {
				unused++
			}
		case stateIdle, stateParked, stateWoken:
			if idleStamp(c.idleSinceStamp.Load())&idleStampUnused == idleStampUnused {
				unused++
			}
		}
	}
	return unused
}

// TrimMemory returns memory left by past connections to the OS. It is called once a second.
func (s *ConnSet) TrimMemory() {
	numReused := s.workers.StopIdle(numSpareWorkers)
	if !s.host.IsSimulated() { // simulated nodes share one heap
		s.memTrimmer.trim(numReused)
	}
}
