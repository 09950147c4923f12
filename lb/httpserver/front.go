package httpserver

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/multiplex"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/lb/yield"
)

// Front serves HTTP client connections using the current configuration generation. Its methods are safe for concurrent
// use.
type Front struct {
	log          *errorlog.Logger
	clients      *client.ConnSet
	serverToken  []byte
	serveNonHTTP func(net.Conn, *listen.Socket) bool
	shedConns    func() bool
	traceRefusal site.RefusalTracer
	// Counts accepted connections that the listener has not handed over yet because they have sent no data; may be nil.
	countConnsAwaitingData func() int64
	disconnectWatcher      *wire.DisconnectWatcher // detects disconnects of clients that are waiting for a response
	// Detects disconnects during limit_rate delays; separate because disconnectWatcher may already be watching the same socket.
	limitRateDisconnectWatcher *wire.DisconnectWatcher
	idleWatcher                *wire.IdleWatcher // reports new data on parked connections, which are idle and have no goroutine
	clock                      coarseClock
	builtinPages               sync.Map  // cache of built-in error pages: builtinPageKey → []byte
	http1ExchangePool          sync.Pool // pool of *http1Exchange
	outputBufferPool           sync.Pool // pool of *[]byte, used by http1Exchange.acquireOutput
	http2ExchangePool          sync.Pool // pool of *streamExchange with an http2Stream
	http3ExchangePool          sync.Pool // pool of *streamExchange with an http3Stream
	subExchangePool            sync.Pool // pool of *subrequestExchange
	streamWorkers              multiplex.WorkerPool
	http2YieldSlots            *yield.CPUSlots // lets busy HTTP/2 connections yield to pending network I/O; see http2Conn.maybeYieldCPU
	pacer                      *yield.Pacer    // may be nil

	currentGen          atomic.Pointer[site.Generation]
	connsReadingHeader  atomic.Int64 // HTTP/1 connections with an incomplete request header
	mirrorBytesInFlight atomic.Int64 // estimated memory used by mirror subrequests in flight
	requestCounters     [numCounterShards]requestCounters
	locations           locationCounter

	Waits              request.WaitList
	TLS                statuszone.TLSCounters // handshake statistics for all connections
	BrokenProxyHeaders atomic.Uint64          // connections that were closed because their PROXY header could not be read
	MalformedRequests  atomic.Uint64          // requests whose header could not be parsed
}

// Options configures a Front.
type Options struct {
	Log                    *errorlog.Logger // the main error log
	Version                string
	Host                   host.Host
	Pacer                  *yield.Pacer     // may be nil
	Tasks                  *task.Supervisor // may be nil
	CountConnsAwaitingData func() int64     // counts accepted connections that the listener has not handed over yet because they have sent no data
	// ShedConns, if not nil, closes connections when descriptors run out, and reports whether there are any to close.
	ShedConns func() bool
	// ServeNonHTTP, if not nil, serves a non-HTTP connection and returns true. It returns false for HTTP connections.
	ServeNonHTTP func(net.Conn, *listen.Socket) bool
	TraceRefusal site.RefusalTracer // may be nil
}

// New returns a Front that has no configuration until SetGeneration is called.
func New(o Options) (*Front, error) {
	watcher, err := wire.NewDisconnectWatcher(o.Host, o.Tasks)
	if err != nil {
		return nil, err
	}
	throttleWatcher, err := wire.NewDisconnectWatcher(o.Host, o.Tasks)
	if err != nil {
		return nil, errors.Join(err, watcher.Close())
	}
	f := &Front{
		log:                        o.Log,
		serverToken:                []byte("weir/" + o.Version),
		countConnsAwaitingData:     o.CountConnsAwaitingData,
		serveNonHTTP:               o.ServeNonHTTP,
		disconnectWatcher:          watcher,
		limitRateDisconnectWatcher: throttleWatcher,
		shedConns:                  o.ShedConns,
		traceRefusal:               o.TraceRefusal,
		pacer:                      o.Pacer,
	}
	f.http2YieldSlots, err = yield.New(o.Host)
	if err != nil {
		return nil, errors.Join(err, watcher.Close(), throttleWatcher.Close())
	}
	// The callback yields, so that when many idle connections become readable at once, responses to the first requests
	// are relayed before more are read. Otherwise all would be in flight together, each with its own stack, buffers and
	// upstream connection.
	f.idleWatcher, err = wire.NewIdleWatcher(o.Host, o.Tasks, func() {
		f.http2YieldSlots.Acquire()
		f.http2YieldSlots.Release()
		f.pacer.Checkpoint()
	})
	if err != nil {
		return nil, errors.Join(err, watcher.Close(), throttleWatcher.Close(), f.http2YieldSlots.Close())
	}
	f.clients = client.NewSet(f.serve, f.closeWatchers)
	f.locations.currentGen = &f.currentGen
	f.clients.SetTasks(o.Tasks)
	f.clients.SetHost(o.Host)
	f.streamWorkers.Tasks = o.Tasks
	f.http1ExchangePool.New = func() any { return newHTTP1Exchange() }
	f.outputBufferPool.New = func() any { out := make([]byte, outputBufferSize); return &out }
	f.http2ExchangePool.New = func() any { return newHTTP2Exchange() }
	f.http3ExchangePool.New = func() any { return newHTTP3Exchange() }
	f.subExchangePool.New = func() any { return &subrequestExchange{} }
	f.clock.update(time.Now(), f.serverToken)
	return f, nil
}

// Accept serves a connection on its own goroutine.
func (f *Front) Accept(nc net.Conn, s *listen.Socket) { f.clients.Accept(nc, s) }

// Clients returns the set of client connections, including non-HTTP ones.
func (f *Front) Clients() *client.ConnSet { return f.clients }

// acquireGeneration returns the current generation. The caller must release it.
func (f *Front) acquireGeneration() *site.Generation {
	for {
		g := f.currentGen.Load()
		g.Retain()
		if f.currentGen.Load() == g {
			return g
		}
		g.Release() // g was replaced concurrently and may have ended, so retry
	}
}

// SetGeneration makes g the generation for new requests.
func (f *Front) SetGeneration(g *site.Generation) {
	f.currentGen.Store(g)
	f.clients.SetGeneration(g.Number)
}

// Tick does periodic maintenance. Call it about once a second.
func (f *Front) Tick(now time.Time) {
	f.clock.update(now, f.serverToken)
	f.clients.TrimMemory()
	f.streamWorkers.StopIdleWorkers()
}

// WakeIdle makes idle connections check whether the current configuration lets them stay open. Those that stay open
// drop their references to the old configuration.
func (f *Front) WakeIdle() { f.clients.WakeIdle() }

// Drain calls stop to stop accepting connections, and returns when the last request has finished or ctx is done.
// Clients that are already connected are served.
func (f *Front) Drain(ctx context.Context, stop func() error) error {
	return f.clients.Drain(ctx, stop)
}

// SetDraining starts or stops asking clients to disconnect. New connections are still served.
func (f *Front) SetDraining(on bool) { f.clients.SetDraining(on) }

// Draining reports whether clients are being asked to disconnect.
func (f *Front) Draining() bool { return f.clients.Draining() }

// Close closes all connections immediately; active requests see a client disconnect. It must be called only once, after
// the last Accept.
func (f *Front) Close() {
	f.streamWorkers.Close()
	f.clients.Close()
}

// closeWatchers closes the socket watchers and other resources that all connections share, after the last connection
// has closed.
func (f *Front) closeWatchers() {
	if err := errors.Join(f.disconnectWatcher.Close(), f.limitRateDisconnectWatcher.Close(), f.http2YieldSlots.Close(), f.idleWatcher.Close()); err != nil {
		f.log.Logf(errorlog.Alert, 0, "%v", err)
	}
}

func (f *Front) getExchange() *http1Exchange { return f.http1ExchangePool.Get().(*http1Exchange) }

func (f *Front) putExchange(x *http1Exchange) {
	if cap(x.in) > 4*inputBufferSize { // one unusual request must not pin a large buffer
		x.in = make([]byte, inputBufferSize)
	}
	f.unmarkReadingHeader(x)
	x.readPos = 0
	x.inputEnd = 0
	x.pipelined = false
	x.endedAt = 0
	x.clearRefs()
	f.http1ExchangePool.Put(x)
}
