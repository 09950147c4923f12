package stream

import (
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/datagram"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/wire"
)

// Streams serves sessions with the current Site. Its methods are safe for concurrent use, except that calls to Use must
// not overlap.
type Streams struct {
	log      *errorlog.Logger
	clients  *client.Set
	relays   *wire.RelayPool // nil before the first Site, or if unavailable
	current  atomic.Pointer[Site]
	tls      *statuszone.TLS
	handOff  func(string, *listen.Handoff) (*listen.Conn, error)
	flows    sync.Pool // pool of *flow
	sessions sync.Pool // pool of *session, for TCP
	budget   *datagram.Budget

	mu      sync.Mutex
	watched map[*conn]struct{} // sessions with proxy_session_drop
}

// Options configures Streams.
type Options struct {
	Log     *errorlog.Logger // the main error log
	Clients *client.Set      // shared with HTTP connections
	TLS     *statuszone.TLS  // counts all handshakes
	// HandOff passes a connection to another listener of this process; see listen.Set.
	HandOff func(to string, h *listen.Handoff) (*listen.Conn, error)
}

// New returns a Streams without a Site.
func New(o Options) *Streams {
	return &Streams{log: o.Log, clients: o.Clients, tls: o.TLS, handOff: o.HandOff}
}

// Use sets the Site for new sessions, or nil if there is no stream block.
func (s *Streams) Use(next *Site) {
	if next != nil && s.relays == nil {
		var err error
		if s.relays, err = wire.NewRelayPool(); err != nil {
			s.log.Logf(errorlog.Alert, 0, "sessions of stream take more memory and processor time: %v", err)
		}
	}
	s.current.Store(next)
}

// watch registers a session to be closed when its route becomes outdated.
func (s *Streams) watch(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watched == nil {
		s.watched = map[*conn]struct{}{}
	}
	s.watched[c] = struct{}{}
}

func (s *Streams) unwatch(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.watched, c)
}

// Tick closes the watched sessions whose route is outdated. It is called once a second.
func (s *Streams) Tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.watched {
		if c.shouldDrop() {
			delete(s.watched, c)
			c.upstream.Shutdown() // ends the relay
		}
	}
}

// shouldDrop wraps routeOutdated for Tick, whose goroutine must survive a panic in the dry run.
func (c *conn) shouldDrop() (drop bool) {
	defer func() {
		if p := recover(); p != nil {
			c.streams.log.Logf(errorlog.Alert, c.Number, "session dropped after a panic: %v\n%s", p, debug.Stack())
			drop = true
		}
	}()
	return c.routeOutdated()
}

// Close stops the relay loops. Call it after the last session has ended.
func (s *Streams) Close() error {
	if s.relays == nil {
		return nil
	}
	return s.relays.Close()
}

// acquire returns the current Site and holds it like a tunnel does: a replaced configuration does not wait for
// sessions, but its logs stay open for them.
func (s *Streams) acquire() *Site {
	for {
		site := s.current.Load()
		if site == nil {
			return nil
		}
		site.Retain()
		if s.current.Load() == site {
			site.EnterTunnel()
			return site
		}
		site.Release() // it was just replaced and may be closed
	}
}

// Serve serves a connection to a stream address, and returns false for any other. It may return before the session
// ends.
func (s *Streams) Serve(nc net.Conn, socket *listen.Socket) bool {
	site := s.acquire()
	if site == nil {
		return false
	}
	address := site.Find(socket, nc.LocalAddr())
	if address == nil {
		site.LeaveTunnel()
		return false
	}
	x, _ := s.sessions.Get().(*session)
	if x == nil {
		x = &session{}
	}
	x.reset(s, site, address, socket)
	c := &conn{session: x}
	if err := c.Init(s.clients, nc, socket); err != nil {
		s.log.Logf(errorlog.Alert, 0, "%v", err)
		_ = nc.Close() // it was never used
		site.LeaveTunnel()
		s.clients.Add(nil)
		return true
	}
	if !s.clients.Add(&c.Conn) {
		_ = c.Close() // it was never used
		site.LeaveTunnel()
		return true
	}
	defer c.recoverPanic()
	c.Generation = uint32(site.Number)
	if s.relays != nil {
		s.relays.Add(&c.relay)
	}
	c.run()
	return true
}

// recoverPanic logs a panic and closes only this session.
func (c *conn) recoverPanic() {
	if p := recover(); p != nil {
		c.streams.log.Logf(errorlog.Alert, c.Number, "session given up after a fault in weir: %v\n%s", p, debug.Stack())
		if c.upstream != nil {
			c.streams.unwatch(c)
			_ = c.upstream.Close() // best effort
		}
		c.release()
		_ = c.Close() // likewise
		c.streams.clients.Remove(&c.Conn)
	}
}
