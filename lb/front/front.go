package front

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/lb/yield"
)

// Front serves HTTP client connections using the current generation. Its methods are safe for concurrent use.
type Front struct {
	log             *errorlog.Logger
	clients         *client.Set
	serverToken     []byte
	serveOther      func(net.Conn, *listen.Socket) bool
	deferred        func() int64  // counts connections that the kernel defers until their first byte; may be nil
	watcher         *wire.Watcher // watches clients that are waiting for a response
	throttleWatcher *wire.Watcher // watches clients delayed by limit_rate, which may also be in watcher
	clock           coarseClock
	builtinPages    sync.Map  // pageKey → []byte
	http1Exchanges  sync.Pool // of *http1Exchange
	outputBuffers   sync.Pool // of *[]byte; see http1Exchange.acquireOutput
	http2Exchanges  sync.Pool // of *http2Exchange
	subrequests     sync.Pool // of *subExchange
	workers         http2.WorkerPool
	turns           *yield.Slots // for HTTP/2 connections; see http2Conn.maybeYield

	current        atomic.Pointer[site.Generation]
	activeRequests atomic.Int64
	reading        atomic.Int64 // HTTP/1 connections with an incomplete request header
	mirrorBytes    atomic.Int64 // memory charged to mirrored requests
	requests       atomic.Uint64

	TLS statuszone.TLS // handshake statistics for all connections
}

// Options configures a Front.
type Options struct {
	Log      *errorlog.Logger // the main error log
	Version  string
	Deferred func() int64 // counts connections that the kernel defers until their first byte
	// ServeOther, if not nil, serves a non-HTTP connection and returns true. It returns false for HTTP connections.
	ServeOther func(net.Conn, *listen.Socket) bool
}

// New returns a Front that has no generation yet.
func New(o Options) (*Front, error) {
	watcher, err := wire.NewWatcher()
	if err != nil {
		return nil, err
	}
	throttleWatcher, err := wire.NewWatcher()
	if err != nil {
		return nil, errors.Join(err, watcher.Close())
	}
	f := &Front{
		log: o.Log, serverToken: []byte("weir/" + o.Version), deferred: o.Deferred, serveOther: o.ServeOther, watcher: watcher, throttleWatcher: throttleWatcher,
	}
	if f.turns, err = yield.New(); err != nil {
		return nil, errors.Join(err, watcher.Close(), throttleWatcher.Close())
	}
	f.clients = client.NewSet(f.serve, f.closeWatchers)
	f.http1Exchanges.New = func() any { return newHTTP1Exchange() }
	f.outputBuffers.New = func() any { out := make([]byte, outputBufferSize); return &out }
	f.http2Exchanges.New = func() any { return newHTTP2Exchange() }
	f.subrequests.New = func() any { return &subExchange{} }
	f.clock.update(time.Now(), f.serverToken)
	return f, nil
}

// Accept serves a connection on its own goroutine.
func (f *Front) Accept(nc net.Conn, s *listen.Socket) { f.clients.Accept(nc, s) }

// Clients returns the set of client connections, including non-HTTP ones.
func (f *Front) Clients() *client.Set { return f.clients }

// acquireGeneration returns the current generation. The caller must release it.
func (f *Front) acquireGeneration() *site.Generation {
	for {
		g := f.current.Load()
		g.Retain()
		if f.current.Load() == g {
			return g
		}
		g.Release() // it was replaced concurrently and may have ended
	}
}

// SetGeneration makes g the generation for new requests.
func (f *Front) SetGeneration(g *site.Generation) {
	f.current.Store(g)
	f.clients.SetGeneration(g.Number)
}

// Tick does periodic maintenance. Call it about once a second.
func (f *Front) Tick(now time.Time) {
	f.clock.update(now, f.serverToken)
	f.clients.Trim()
	f.workers.Trim()
}

// WakeIdle makes idle connections check whether they may stay open. Those that do drop their references to the old
// generation.
func (f *Front) WakeIdle() { f.clients.WakeIdle() }

// Drain calls stop to stop accepting connections, and returns when the last request has finished or ctx is done.
// Clients that are already connected are served.
func (f *Front) Drain(ctx context.Context, stop func() error) error {
	return f.clients.Drain(ctx, stop)
}

// ShedIdle closes some idle connections to free file descriptors, and returns how many are idle.
func (f *Front) ShedIdle() int { return f.clients.ShedIdle() }

// SetDraining starts or stops asking clients to disconnect. New connections are still served.
func (f *Front) SetDraining(on bool) { f.clients.SetDraining(on) }

// Draining reports whether clients are being asked to disconnect.
func (f *Front) Draining() bool { return f.clients.Draining() }

// Close closes all connections immediately; active requests see a client disconnect. It must be called only once, after
// the last Accept.
func (f *Front) Close() {
	f.workers.Close()
	f.clients.Close()
}

// closeWatchers releases the shared resources after the last connection has closed.
func (f *Front) closeWatchers() {
	if err := errors.Join(f.watcher.Close(), f.throttleWatcher.Close(), f.turns.Close()); err != nil {
		f.log.Logf(errorlog.Alert, 0, "%v", err)
	}
}

func (f *Front) getExchange() *http1Exchange { return f.http1Exchanges.Get().(*http1Exchange) }

func (f *Front) putExchange(x *http1Exchange) {
	if cap(x.in) > 4*inputBufferSize { // one unusual request must not pin a large buffer
		x.in = make([]byte, inputBufferSize)
	}
	f.endPartialHeader(x)
	x.pos, x.end, x.pipelined = 0, 0, false
	x.clearRefs()
	f.http1Exchanges.Put(x)
}
