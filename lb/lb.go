package lb

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/filecache"
	"github.com/weir-lb/weir/lb/front"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/htpasswd"
	"github.com/weir-lb/weir/lb/jwt"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/lb/yield"
)

// Options configures a Balancer.
type Options struct {
	Logs        *errorlog.Set    // opens log files; if nil, none are opened
	Log         *errorlog.Logger // the main error log
	Version     string
	Hostname    string      // $hostname; defaults to the system's
	Resolver    Resolver    // if nil, host names from variables are not resolved
	ClusterSync ClusterSync // nil without a cluster
	Admin       Admin       // if nil, api, metrics and dashboard locations return 503

	// ReadFile reads the certificates, keys, passwords and lists named in a configuration; the default is os.ReadFile.
	// It is not used for file names computed during a handshake, because clients influence those.
	ReadFile func(name string) ([]byte, error)
	// Bind, RemoveSocket and BlockNewConns are passed to listen.Config.
	Bind          func(*listen.Spec) (*os.File, error)
	RemoveSocket  func(path string) error
	BlockNewConns func(socket *os.File, to netip.Addr) error
}

// Admin creates the handlers for the api, metrics and dashboard locations.
type Admin interface {
	// API serves the api directive; paths begin with base.
	API(base string, write bool) http.Handler
	// Metrics serves the metrics directive.
	Metrics() http.Handler
	// Dashboard serves the dashboard directive; api is the API path that the page queries.
	Dashboard(api string) http.Handler
}

// Balancer is the data plane. It serves one configuration at a time and switches to the next with zero downtime. Its
// methods are safe for concurrent use, except that only one Prepare and Start sequence may run at a time.
type Balancer struct {
	options   Options
	sockets   *listen.Set
	front     *front.Front
	streams   *stream.Streams
	tickets   *cert.TicketKeys
	signing   *yield.Slots
	ocsp      *cert.OCSPClient
	keys      *stickyKeys
	publisher *publisher
	table     upstream.Table
	caches    cache.Set
	checker   *health.Checker
	adHoc     adHocUpstreams
	passwords *htpasswd.Files
	tokenKeys *filecache.Cache[*jwt.KeySet]
	keyvals   keyval.Set
	replica   replicaState

	current        atomic.Pointer[generation]
	lastGeneration atomic.Uint64 // number of the newest generation
	readiness      atomic.Int32  // see ready.go
	traces         traceBuffer
	adminRequests  atomic.Int64 // requests to api, metrics and dashboard locations

	lastShedLog atomic.Int64 // when shedIdleConns last logged

	paused atomic.Bool // a new process accepts clients; see Pause
	closed atomic.Bool
	stop   chan struct{}
}

// New returns a balancer without a configuration.
func New(o Options) (*Balancer, error) {
	if o.Hostname == "" {
		o.Hostname, _ = os.Hostname() // on error $hostname is empty
	}
	warn := func(err error) { o.Log.Logf(errorlog.Warn, 0, "%v", err) }
	b := &Balancer{
		options: o, tickets: cert.NewTicketKeys(), keys: newStickyKeys(o.ClusterSync), publisher: newPublisher(o.ClusterSync),
		passwords: htpasswd.NewFiles(warn), tokenKeys: access.NewKeyFiles(warn), stop: make(chan struct{}),
	}
	var share cert.ShareFunc
	if o.ClusterSync != nil {
		share = o.ClusterSync.ShareStaple
	}
	b.ocsp = cert.NewOCSPClient(func(text string) { o.Log.Logf(errorlog.Error, 0, "%s", text) }, share)
	b.sockets = listen.New(listen.Config{
		Bind: o.Bind, Remove: o.RemoveSocket, BlockNewConns: o.BlockNewConns,
		Accept:   func(nc net.Conn, s *listen.Socket) { b.front.Accept(nc, s) },
		ShedIdle: b.shedIdleConns,
		ServeUDP: func(f *os.File, s *listen.Socket) (listen.DatagramServer, error) { return b.streams.ServeUDP(f, s) },
		Report:   func(err error) { o.Log.Logf(errorlog.Alert, 0, "%v", err) },
	})
	var err error
	if b.signing, err = yield.New(); err != nil {
		return nil, err
	}
	if b.front, err = front.New(front.Options{
		Log: o.Log, Version: o.Version, Deferred: b.sockets.Deferred,
		ServeOther: func(nc net.Conn, s *listen.Socket) bool { return b.streams.Serve(nc, s) },
	}); err != nil {
		return nil, err
	}
	b.streams = stream.New(stream.Options{Log: o.Log, Clients: b.front.Clients(), TLS: &b.front.TLS, HandOff: b.sockets.HandOff})
	b.table.Now = wire.Now
	b.checker = newChecker(&o)
	go b.tickLoop()
	if o.ClusterSync != nil {
		go b.publishSessionsLoop()
		go b.publishCountsLoop()
	}
	return b, nil
}

// Check validates a configuration without applying it. It runs every step that can fail but keeps no socket bound.
func (b *Balancer) Check(conf *config.Config) error {
	c, err := b.compile(conf)
	if err != nil {
		return err
	}
	defer c.g.close()
	return b.sockets.Test(c.g.specs)
}

// Prepared is a compiled configuration that is ready to start.
type Prepared struct {
	b      *Balancer
	c      *compiler
	change *listen.Change
}

// Prepare compiles a configuration alongside the active one and binds its new sockets. On error nothing has changed.
func (b *Balancer) Prepare(conf *config.Config) (*Prepared, error) {
	c, err := b.compile(conf)
	if err != nil {
		return nil, err
	}
	if err := c.markEarlyListeners(); err != nil {
		c.g.close()
		return nil, err
	}
	change, err := b.sockets.Open(c.g.specs)
	if err != nil {
		c.g.close()
		return nil, err
	}
	bindings := change.Bindings()
	c.g.Bindings = make(map[*listen.Socket]*listen.Binding, len(bindings))
	for i := range bindings {
		c.g.Bindings[bindings[i].Socket] = &bindings[i]
	}
	return &Prepared{b: b, c: c, change: change}, nil
}

// Start activates the configuration. The returned channel is closed when the last request of the previous configuration
// has finished; it is nil if there was no previous one.
func (p *Prepared) Start() (retired <-chan struct{}) {
	b := p.b
	p.c.commit()
	p.c.g.loaded = time.Now()
	p.c.g.caches.start()
	old := b.current.Swap(p.c.g)
	b.streams.Use(p.c.g.streams)
	b.front.SetGeneration(p.c.g.Generation)
	trySignal(b.publisher.sessionsPending) // publish sessions learned before the swap
	b.checker.Apply(p.c.g.healthPlans)
	p.c.g.closeRemovedUpstreams(old)
	if err := errors.Join(p.change.Commit(), b.saveStateFiles(p.c.g)); err != nil {
		b.options.Log.Logf(errorlog.Alert, 0, "%v", err)
	}
	if old == nil {
		return nil
	}
	b.front.WakeIdle()
	old.writeThrough()
	old.Release()
	return old.Retired
}

// HasConfig reports whether a configuration is active.
func (b *Balancer) HasConfig() bool { return b.current.Load() != nil }

// Discard releases what Prepare acquired. Call it instead of Start.
func (p *Prepared) Discard() {
	if err := p.change.Abort(); err != nil {
		p.b.options.Log.Logf(errorlog.Alert, 0, "%v", err)
	}
}

// commit replaces the old generation's pools and zone settings with the new ones.
func (c *compiler) commit() {
	var changes []*upstream.Change
	for _, z := range c.g.upstreams {
		changes = append(changes, z.change)
		z.idle.Configure(z.limits)
		z.change = nil // no longer needed once committed
	}
	c.g.configureSessions(c.b.publisher)
	c.g.configureLimitSync(c.b.publisher)
	c.b.keyvals.Use(c.g.keyvals)
	c.b.keys.setFiles(c.g.keys)
	if err := c.b.table.Commit(changes); err != nil {
		c.b.options.Log.Logf(errorlog.Alert, 0, "%v", err)
	}
}

// closeRemovedUpstreams closes the idle connections of upstreams that exist only in old.
func (g *generation) closeRemovedUpstreams(old *generation) {
	if old == nil {
		return
	}
	for name, before := range old.upstreams {
		if g.upstreams[name] == nil {
			before.idle.Close()
		}
	}
}

// Addrs returns the bound addresses, keyed by their configured names: "0.0.0.0:80", "[::1]:80", "unix:/run/weir.sock",
// "0.0.0.0:53 udp".
func (b *Balancer) Addrs() map[string]net.Addr {
	addrs := map[string]net.Addr{}
	for _, s := range b.sockets.Sockets() {
		addrs[s.Key()] = s.Addr()
	}
	return addrs
}

// Drain shuts down gracefully: it stops accepting, serves the clients already connected, and returns when the last
// request is done or ctx ends.
func (b *Balancer) Drain(ctx context.Context) error {
	if b.paused.Load() {
		b.stopChecks()
	}
	return b.front.Drain(ctx, b.sockets.Drain)
}

// DrainIPs prepares for IP addresses to be removed from this host. It asks their clients to disconnect, briefly blocks
// new connections, then closes those that remain. Other addresses are unaffected. It takes at most half a second; if
// the addresses are already lost, it closes their connections at once. The caller must call removed once the addresses
// are off the host.
func (b *Balancer) DrainIPs(addrs []netip.Addr, lost bool) (removed func()) {
	clients := b.front.Clients()
	if lost {
		clients.CloseIPs(addrs)
		return clients.IPsRemoved
	}
	clients.DrainIPs(addrs, func() { b.sockets.BlockIPs(addrs) })
	return func() {
		b.sockets.UnblockIPs()
		clients.IPsRemoved()
	}
}

// Close shuts down immediately. Requests in flight see their client as disconnected.
func (b *Balancer) Close() error {
	if b.closed.Swap(true) {
		return nil
	}
	close(b.stop)
	err := b.sockets.Close()
	b.checker.Close()
	b.ocsp.Close()
	b.front.Close()
	err = errors.Join(err, b.streams.Close())
	if g := b.current.Load(); g != nil {
		for _, z := range g.upstreams {
			z.idle.Close()
		}
		g.caches.close()
		g.writeThrough()
	}
	b.adHoc.close()
	return errors.Join(err, b.signing.Close())
}

// EnableArenaPoisoning is a test hook; see front.Front.
func (b *Balancer) EnableArenaPoisoning() { b.front.EnableArenaPoisoning() }

// tickLoop runs periodic maintenance once a second.
func (b *Balancer) tickLoop() {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-b.stop:
			return
		case now := <-t.C:
			b.front.Tick(now)
			b.streams.Tick()
			if g := b.current.Load(); g != nil {
				for _, z := range g.upstreams {
					z.idle.Sweep()
				}
				g.expireSessions(now)
			}
			b.adHoc.sweep()
		}
	}
}
