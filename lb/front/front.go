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
	"github.com/weir-lb/weir/lb/turns"
	"github.com/weir-lb/weir/lb/wire"
)

// Front serves the connections of clients by the generation that is current.
// Its methods are safe for concurrent use.
type Front struct {
	log            *errorlog.Logger
	clients        *client.Set
	serverToken    []byte
	other          func(net.Conn, *listen.Socket) bool
	deferred       func() int64  // connections that the kernel keeps back until their first byte; nil: none
	watcher        *wire.Watcher // of clients whose reply is awaited
	pauses         *wire.Watcher // of clients that are held to limit_rate, which may be the same
	clock          clock
	pages          sync.Map  // pageKey → []byte
	http1Exchanges sync.Pool // of *http1Exchange
	outputs        sync.Pool // of *[]byte, see http1Exchange.takeOut
	http2Exchanges sync.Pool // of *http2Exchange
	subrequests    sync.Pool // of *subExchange
	workers        http2.Workers
	turns          *turns.Turns // of connections of HTTP/2, see http2Conn.takeTurn

	current  atomic.Pointer[site.Generation]
	busy     atomic.Int64 // requests in work
	reading  atomic.Int64 // connections of HTTP/1 whose head has come in part
	mirrored atomic.Int64 // bytes that copies of requests hold
	requests atomic.Uint64

	TLS statuszone.TLS // handshakes of all connections
}

// Options are what a Front needs of its process.
type Options struct {
	Log      *errorlog.Logger // the main error log
	Version  string
	Deferred func() int64 // connections that the kernel keeps back until their first byte
	// Other serves a connection that is not for HTTP and returns true, else false; nil: all are.
	Other func(net.Conn, *listen.Socket) bool
}

// New returns a front that has no generation yet.
func New(o Options) (*Front, error) {
	watcher, err := wire.NewWatcher()
	if err != nil {
		return nil, err
	}
	pauses, err := wire.NewWatcher()
	if err != nil {
		return nil, errors.Join(err, watcher.Close())
	}
	f := &Front{
		log: o.Log, serverToken: []byte("weir/" + o.Version), deferred: o.Deferred, other: o.Other, watcher: watcher, pauses: pauses,
	}
	if f.turns, err = turns.New(); err != nil {
		return nil, errors.Join(err, watcher.Close(), pauses.Close())
	}
	f.clients = client.NewSet(f.serve, f.closeRest)
	f.http1Exchanges.New = func() any { return newHTTP1Exchange() }
	f.outputs.New = func() any { out := make([]byte, outputSize); return &out }
	f.http2Exchanges.New = func() any { return newHTTP2Exchange() }
	f.subrequests.New = func() any { return &subExchange{} }
	f.clock.set(time.Now(), f.serverToken)
	return f, nil
}

// Accept serves a connection on a goroutine of its own.
func (f *Front) Accept(nc net.Conn, s *listen.Socket) { f.clients.Accept(nc, s) }

// Clients returns the connections, those included that are not for HTTP.
func (f *Front) Clients() *client.Set { return f.clients }

// acquire returns the current generation for one request, which must release
// it.
func (f *Front) acquire() *site.Generation {
	for {
		g := f.current.Load()
		g.Hold()
		if f.current.Load() == g {
			return g
		}
		g.Release() // it was replaced in this moment and may have ended
	}
}

// Use makes a generation the one that new requests get.
func (f *Front) Use(g *site.Generation) {
	f.current.Store(g)
	f.clients.SetGeneration(g.Number)
}

// Tick does what is due about once a second.
func (f *Front) Tick(now time.Time) {
	f.clock.set(now, f.serverToken)
	f.clients.Trim()
	f.workers.Trim()
}

// WakeIdle makes idle connections look whether they may stay. Those that do let
// go of the old generation.
func (f *Front) WakeIdle() { f.clients.WakeIdle() }

// Drain has stop end the taking of new connections, and returns when the last
// request is done or ctx ends. Clients that have connected are served.
func (f *Front) Drain(ctx context.Context, stop func() error) error {
	return f.clients.Drain(ctx, stop)
}

// Relieve ends some idle connections, since descriptors run out, and returns how many are idle.
func (f *Front) Relieve() int { return f.clients.Relieve() }

// Part has clients go elsewhere, or stay again, while new ones are served.
func (f *Front) Part(on bool) { f.clients.Part(on) }

// Draining tells whether clients are to go.
func (f *Front) Draining() bool { return f.clients.Draining() }

// Close ends all connections at once; what is in work learns that its client
// has gone. It comes once, and after the last Accept.
func (f *Front) Close() {
	f.workers.Close()
	f.clients.Close()
}

// closeRest ends what is there for clients, who have all gone.
func (f *Front) closeRest() {
	if err := errors.Join(f.watcher.Close(), f.pauses.Close(), f.turns.Close()); err != nil {
		f.log.Logf(errorlog.Alert, 0, "%v", err)
	}
}

func (f *Front) takeExchange() *http1Exchange { return f.http1Exchanges.Get().(*http1Exchange) }

func (f *Front) putExchange(x *http1Exchange) {
	if cap(x.in) > 4*inputSize { // one odd request must not pin a large buffer
		x.in = make([]byte, inputSize)
	}
	f.endHead(x)
	x.pos, x.end, x.behind = 0, 0, false
	x.forget()
	f.http1Exchanges.Put(x)
}
