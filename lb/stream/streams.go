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

// Streams serves the sessions of clients by the Site that is current. Its methods are safe for concurrent use, but Use, of which
// one runs at a time.
type Streams struct {
	log      *errorlog.Logger
	clients  *client.Set
	relays   *wire.Relays // nil until there was a Site, or where there can be none
	current  atomic.Pointer[Site]
	tls      *statuszone.TLS
	hand     func(string, *listen.Handing) (*listen.Conn, error)
	flows    sync.Pool // *flow that have ended
	sessions sync.Pool // *session, likewise, of TCP
	budget   *datagram.Budget

	mu      sync.Mutex
	dropped map[*conn]struct{} // sessions with proxy_session_drop
}

// Options are what Streams need of their process.
type Options struct {
	Log     *errorlog.Logger // the main error log
	Clients *client.Set      // in which connections of HTTP are, too
	TLS     *statuszone.TLS  // counts all handshakes
	// Hand gives a connection to whoever listens on an address, see listen.Set.
	Hand func(to string, h *listen.Handing) (*listen.Conn, error)
}

// New returns streams that have no Site.
func New(o Options) *Streams {
	return &Streams{log: o.Log, clients: o.Clients, tls: o.TLS, hand: o.Hand}
}

// Use makes a Site the one that new sessions get; nil: there are none any more.
func (s *Streams) Use(next *Site) {
	if next != nil && s.relays == nil {
		var err error
		if s.relays, err = wire.NewRelays(); err != nil {
			s.log.Logf(errorlog.Alert, 0, "sessions of stream take more memory and processor time: %v", err)
		}
	}
	s.current.Store(next)
}

// watch has a session end when its route is outdated.
func (s *Streams) watch(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dropped == nil {
		s.dropped = map[*conn]struct{}{}
	}
	s.dropped[c] = struct{}{}
}

func (s *Streams) unwatch(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.dropped, c)
}

// Tick ends sessions whose servers are not to have any more; it is called once a second.
func (s *Streams) Tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.dropped {
		if c.shouldDrop() {
			delete(s.dropped, c)
			c.peer.Shutdown() // which ends its relay
		}
	}
}

// shouldDrop is outdated for Tick, whose goroutine must survive a panic in the dry run.
func (c *conn) shouldDrop() (drop bool) {
	defer func() {
		if p := recover(); p != nil {
			c.streams.log.Logf(errorlog.Alert, c.Number, "session dropped after a panic: %v\n%s", p, debug.Stack())
			drop = true
		}
	}()
	return c.outdated()
}

// Close ends what relays; it comes after the last session.
func (s *Streams) Close() error {
	if s.relays == nil {
		return nil
	}
	return s.relays.Close()
}

// acquire returns the current Site, which the caller holds as a tunnel does: a configuration that is replaced does not wait for
// sessions, only its logs stay open for them.
func (s *Streams) acquire() *Site {
	for {
		site := s.current.Load()
		if site == nil {
			return nil
		}
		site.Hold()
		if s.current.Load() == site {
			site.EnterTunnel()
			return site
		}
		site.Release() // it was replaced in this moment and may have ended
	}
}

// Serve serves a connection, if it is one for sessions; else it returns false. It may return before the session ends.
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
	x.start(s, site, address, socket)
	c := &conn{session: x}
	if err := c.Init(s.clients, nc, socket); err != nil {
		s.log.Logf(errorlog.Alert, 0, "%v", err)
		_ = nc.Close() // it was never used
		site.LeaveTunnel()
		s.clients.Enter(nil)
		return true
	}
	if !s.clients.Enter(&c.Conn) {
		_ = c.Close() // it was never used
		site.LeaveTunnel()
		return true
	}
	defer c.survive()
	c.Generation = uint32(site.Number)
	if s.relays != nil {
		s.relays.Add(&c.relay)
	}
	c.run()
	return true
}

// survive keeps a fault in weir itself from ending more than the session that met it.
func (c *conn) survive() {
	if fault := recover(); fault != nil {
		c.streams.log.Logf(errorlog.Alert, c.Number, "session given up after a fault in weir: %v\n%s", fault, debug.Stack())
		if c.peer != nil {
			c.streams.unwatch(c)
			_ = c.peer.Close() // whatever state it is in
		}
		c.leave()
		_ = c.Close() // likewise
		c.streams.clients.Leave(&c.Conn)
	}
}
