package stream

import (
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/datagram"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/lb/yield"
)

// Streams serves TCP and UDP sessions with the current stream configuration (Site). Its methods are safe for concurrent
// use, except that calls to SetSite must not overlap.
type Streams struct {
	log               *errorlog.Logger
	clients           *client.ConnSet
	relayPool         *wire.RelayPool // relays TCP sessions; nil before the first SetSite, or if unavailable
	currentSite       atomic.Pointer[Site]
	tlsStats          *statuszone.TLSCounters
	handOffToListener func(string, *listen.HandoffInfo) (*listen.Conn, error)
	traceRefusal      site.RefusalTracer
	pacer             *yield.Pacer
	udpFlowPool       sync.Pool
	tcpSessionPool    sync.Pool // pool of *session
	udpFDBudget       *datagram.FDBudget

	mu                      sync.Mutex
	connsToDropWhenOutdated map[*conn]struct{} // sessions with proxy_session_drop
}

// Options configures Streams.
type Options struct {
	Log      *errorlog.Logger        // the main error log
	Clients  *client.ConnSet         // the set of open client connections, shared with HTTP
	TLSStats *statuszone.TLSCounters // counts the TLS handshakes of all servers
	// HandOffToListener passes a connection to another listener of this process; see listen.SocketSet.
	HandOffToListener func(to string, h *listen.HandoffInfo) (*listen.Conn, error)
	TraceRefusal      site.RefusalTracer // may be nil
	Pacer             *yield.Pacer       // may be nil
}

// New returns a Streams without a Site.
func New(o Options) *Streams {
	return &Streams{
		log:                     o.Log,
		clients:                 o.Clients,
		tlsStats:                o.TLSStats,
		handOffToListener:       o.HandOffToListener,
		traceRefusal:            o.TraceRefusal,
		pacer:                   o.Pacer,
		connsToDropWhenOutdated: map[*conn]struct{}{},
	}
}

// SetSite sets the Site for new sessions, or nil if there is no stream block.
func (s *Streams) SetSite(next *Site) {
	if next != nil && s.relayPool == nil {
		var err error
		s.relayPool, err = s.clients.RelayPool()
		if err != nil {
			s.log.Logf(errorlog.Alert, 0, "cannot start the TCP relay event loops, stream sessions will use more memory and CPU: %v", err)
		}
	}
	s.currentSite.Store(next)
}

// registerDroppableConn registers a session with proxy_session_drop, so that DropOutdatedSessions closes it once
// routeOutdated is true, as when its upstream server is removed.
func (s *Streams) registerDroppableConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.connsToDropWhenOutdated[c] = struct{}{}
}

func (s *Streams) unregisterDroppableConn(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.connsToDropWhenOutdated, c)
}

// DropOutdatedSessions closes the sessions with proxy_session_drop whose upstream server was removed, is down or is
// unhealthy, or that a reload has denied or rerouted. It is called once a second.
func (s *Streams) DropOutdatedSessions() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.connsToDropWhenOutdated {
		if c.shouldDrop() {
			delete(s.connsToDropWhenOutdated, c)
			c.upstreamConn.Shutdown() // this ends the session's relay, which closes the session
		}
	}
}

// shouldDrop returns the result of routeOutdated, or true if it panics, so that a panic does not kill the
// DropOutdatedSessions goroutine.
func (c *conn) shouldDrop() (drop bool) {
	defer func() {
		if p := recover(); p != nil {
			c.streams.log.Logf(errorlog.Alert, c.Number, "panic checking proxy_session_drop, closing the session: %v\n%s", p, debug.Stack())
			drop = true
		}
	}()
	return c.routeOutdated()
}

// acquireSite returns the current Site, holding a reference that keeps only its logs open (see Generation.ConvertToTunnelRef).
// A reload can thus retire the configuration without waiting for sessions, which can still write their log entries.
func (s *Streams) acquireSite() *Site {
	for {
		site := s.currentSite.Load()
		if site == nil {
			return nil
		}
		site.Retain()
		if s.currentSite.Load() == site {
			site.ConvertToTunnelRef()
			return site
		}
		site.Release() // a reload has just replaced this Site, and its logs may be closed, so retry
	}
}

// Serve serves a connection to a stream address, and returns false for any other. It may return before the session
// ends.
func (s *Streams) Serve(nc net.Conn, socket *listen.Socket) bool {
	site := s.acquireSite()
	if site == nil {
		return false
	}
	address := site.FindAddress(socket, nc.LocalAddr())
	if address == nil {
		site.ReleaseTunnelRef()
		return false
	}
	x, _ := s.tcpSessionPool.Get().(*session)
	if x == nil {
		x = &session{}
	}
	x.reset(s, site, address, socket)
	c := &conn{session: x}
	if err := c.Init(s.clients, nc, socket); err != nil {
		s.log.Logf(errorlog.Alert, 0, "%v", err)
		_ = nc.Close() // the connection was never used, so a close error does not matter
		site.ReleaseTunnelRef()
		s.clients.Add(nil)
		return true
	}
	c.SetPacer(s.pacer)
	if !s.clients.Add(&c.Conn) {
		_ = c.Close() // the connection was never used, so a close error does not matter
		site.ReleaseTunnelRef()
		return true
	}
	defer c.recoverPanic()
	c.ConfigGeneration = uint32(site.Number)
	if s.relayPool != nil {
		s.relayPool.Add(&c.relay)
	}
	c.run()
	return true
}

// recoverPanic logs a panic and closes only this session.
func (c *conn) recoverPanic() {
	if p := recover(); p != nil {
		c.streams.log.Logf(errorlog.Alert, c.Number, "panic serving TCP session: %v\n%s", p, debug.Stack())
		if c.upstreamConn != nil {
			c.streams.unregisterDroppableConn(c)
			_ = c.upstreamConn.Close() // cleanup after a panic, so the error is ignored
		}
		c.release()
		_ = c.Close() // cleanup after a panic, so the error is ignored
		c.streams.clients.Remove(&c.Conn)
	}
}
