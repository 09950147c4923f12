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
	"github.com/weir-lb/weir/lb/front"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/kept"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/password"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/token"
	"github.com/weir-lb/weir/lb/turns"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// Options are what a Balancer needs of its process.
type Options struct {
	Logs     *errorlog.Set    // where logs are opened; nil: none are
	Log      *errorlog.Logger // the main error log
	Version  string
	Hostname string   // $hostname; the system's if empty
	Resolver Resolver // nil: names that variables give are not looked up
	Outlet   Outlet   // nil: there is no cluster
	Admin    Admin    // nil: locations that tell of weir itself are answered 503

	// ReadFile reads the certificates, keys, passwords and lists that a configuration names; os.ReadFile if nil. Files whose names
	// are known at a handshake only are read without it: clients have a part in those names.
	ReadFile func(name string) ([]byte, error)
	// Bind, RemoveSocket and Fence are those of listen.Config.
	Bind         func(*listen.Spec) (*os.File, error)
	RemoveSocket func(path string) error
	Fence        func(socket *os.File, to netip.Addr) error
}

// Admin makes what serves the locations that tell of weir itself.
type Admin interface {
	// API serves the api directive; paths begin with base.
	API(base string, write bool) http.Handler
	// Metrics serves the metrics directive.
	Metrics() http.Handler
	// Dashboard serves the dashboard directive; its page asks the API at a path.
	Dashboard(api string) http.Handler
}

// Balancer is the data plane: it serves one configuration at a time and
// changes to another without a gap. All its methods are safe for concurrent
// use, but for Prepare and Start, of which one pair may run at a time.
type Balancer struct {
	options    Options
	sockets    *listen.Set
	front      *front.Front
	streams    *stream.Streams
	tickets    *cert.TicketKeys
	signing    *turns.Turns
	responders *cert.Responders
	keys       *stickyKeys
	learning   *learning
	table      upstream.Table
	caches     cache.Set
	checker    *health.Checker
	transients transients
	passwords  *password.Files
	tokenKeys  *kept.Files[*token.Keys]
	pairs      keyval.Set
	replica    replicaState

	current   atomic.Pointer[generation]
	numbers   atomic.Uint64 // of generations
	readiness atomic.Int32  // see ready.go
	traces    traces
	watching  atomic.Int64 // requests about weir itself

	relieved atomic.Int64 // when the log last told of it; see relieve

	passed atomic.Bool // a successor has the clients, see Pause
	closed atomic.Bool
	stop   chan struct{}
}

// New returns a balancer that serves nothing yet.
func New(o Options) (*Balancer, error) {
	if o.Hostname == "" {
		o.Hostname, _ = os.Hostname() // a machine without a name only loses $hostname
	}
	warn := func(err error) { o.Log.Logf(errorlog.Warn, 0, "%v", err) }
	b := &Balancer{
		options: o, tickets: cert.NewTicketKeys(), keys: newStickyKeys(o.Outlet), learning: newLearning(o.Outlet),
		passwords: password.NewFiles(warn), tokenKeys: access.NewKeyFiles(warn), stop: make(chan struct{}),
	}
	var share cert.Share
	if o.Outlet != nil {
		share = o.Outlet.ShareStaple
	}
	b.responders = cert.NewResponders(func(text string) { o.Log.Logf(errorlog.Error, 0, "%s", text) }, share)
	b.sockets = listen.New(listen.Config{
		Bind: o.Bind, Remove: o.RemoveSocket, Fence: o.Fence,
		Accept:    func(nc net.Conn, s *listen.Socket) { b.front.Accept(nc, s) },
		Relieve:   b.relieve,
		Datagrams: func(f *os.File, s *listen.Socket) (listen.Datagrams, error) { return b.streams.Datagrams(f, s) },
		Report:    func(err error) { o.Log.Logf(errorlog.Alert, 0, "%v", err) },
	})
	var err error
	if b.signing, err = turns.New(); err != nil {
		return nil, err
	}
	if b.front, err = front.New(front.Options{
		Log: o.Log, Version: o.Version, Deferred: b.sockets.Deferred,
		Other: func(nc net.Conn, s *listen.Socket) bool { return b.streams.Serve(nc, s) },
	}); err != nil {
		return nil, err
	}
	b.streams = stream.New(stream.Options{Log: o.Log, Clients: b.front.Clients(), TLS: &b.front.TLS, Hand: b.sockets.Hand})
	b.table.Now = wire.Now
	b.checker = newChecker(&o)
	go b.tick()
	if o.Outlet != nil {
		go b.tellNews()
		go b.tellCounts()
	}
	return b, nil
}

// Check does all of a configuration that can fail, except binding sockets,
// and keeps nothing.
func (b *Balancer) Check(conf *config.Config) error {
	c, err := b.compile(conf)
	if err != nil {
		return err
	}
	defer c.g.close()
	return b.sockets.Test(c.g.specs)
}

// Prepared is a configuration that is ready to serve.
type Prepared struct {
	b      *Balancer
	c      *compiler
	change *listen.Change
}

// Prepare builds a configuration whole beside what serves, and binds the
// sockets that are new in it. On an error nothing has changed.
func (b *Balancer) Prepare(conf *config.Config) (*Prepared, error) {
	c, err := b.compile(conf)
	if err != nil {
		return nil, err
	}
	if err := c.openEarly(); err != nil {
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

// Start makes the configuration the one that serves. The channel is closed
// when the last request of the one before has ended; nil if there was none.
func (p *Prepared) Start() (retired <-chan struct{}) {
	b := p.b
	p.c.takeOver()
	p.c.g.loaded = time.Now()
	p.c.g.caches.start()
	old := b.current.Swap(p.c.g)
	b.streams.Use(p.c.g.streams)
	b.front.Use(p.c.g.Generation)
	knock(b.learning.some) // of sessions learned before the generation was there
	b.checker.Apply(p.c.g.plans)
	p.c.g.closeForeign(old)
	if err := errors.Join(p.change.Commit(), b.saveStates(p.c.g)); err != nil {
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

// Serves reports whether a configuration is in force.
func (b *Balancer) Serves() bool { return b.current.Load() != nil }

// Discard gives back what Prepare took, instead of Start.
func (p *Prepared) Discard() {
	if err := p.change.Abort(); err != nil {
		p.b.options.Log.Logf(errorlog.Alert, 0, "%v", err)
	}
}

// takeOver puts the pools of the new generation in the place of the old ones.
func (c *compiler) takeOver() {
	var changes []*upstream.Change
	for _, z := range c.g.upstreams {
		changes = append(changes, z.change)
		z.idle.Configure(z.limits)
		z.change = nil // what it built beside what serves is not needed twice
	}
	c.g.takeSessions(c.b.learning)
	c.g.shareCounts(c.b.learning)
	c.b.pairs.Use(c.g.pairs)
	c.b.keys.setFiles(c.g.keys)
	if err := c.b.table.Commit(changes); err != nil {
		c.b.options.Log.Logf(errorlog.Alert, 0, "%v", err)
	}
}

// closeForeign closes the idle connections of upstreams that only the old
// generation knows.
func (g *generation) closeForeign(old *generation) {
	if old == nil {
		return
	}
	for name, before := range old.upstreams {
		if g.upstreams[name] == nil {
			before.idle.Close()
		}
	}
}

// Addrs returns the addresses that are listened on, by their names in the
// configuration: "0.0.0.0:80", "[::1]:80", "unix:/run/weir.sock", "0.0.0.0:53 udp".
func (b *Balancer) Addrs() map[string]net.Addr {
	addrs := map[string]net.Addr{}
	for _, s := range b.sockets.Sockets() {
		addrs[s.Key()] = s.Addr()
	}
	return addrs
}

// Drain takes no new connections, and returns when the last request is done or ctx
// ends. Clients that have connected are served.
func (b *Balancer) Drain(ctx context.Context) error {
	if b.passed.Load() {
		b.stopChecks()
	}
	return b.front.Drain(ctx, b.sockets.Drain)
}

// Depart prepares for addresses to leave this machine: clients who came to them are told to go, new ones are held off for a
// last moment, and connections that are left end. The rest is served as ever. It takes half a second at most, and no time if the
// addresses are lost: then all their connections end at once. gone is to be called when the machine has the addresses no more.
func (b *Balancer) Depart(addrs []netip.Addr, lost bool) (gone func()) {
	clients := b.front.Clients()
	if lost {
		clients.Lose(addrs)
		return clients.Departed
	}
	clients.Depart(addrs, func() { b.sockets.Shun(addrs) })
	return func() {
		b.sockets.Unshun()
		clients.Departed()
	}
}

// Close ends everything at once; what is in work learns that its client has
// gone.
func (b *Balancer) Close() error {
	if b.closed.Swap(true) {
		return nil
	}
	close(b.stop)
	err := b.sockets.Close()
	b.checker.Close()
	b.responders.Close()
	b.front.Close()
	err = errors.Join(err, b.streams.Close())
	if g := b.current.Load(); g != nil {
		for _, z := range g.upstreams {
			z.idle.Close()
		}
		g.caches.close()
		g.writeThrough()
	}
	b.transients.close()
	return errors.Join(err, b.signing.Close())
}

// OverwriteUnkept is for tests, see front.Front.
func (b *Balancer) OverwriteUnkept() { b.front.OverwriteUnkept() }

// tick does what is due about once a second.
func (b *Balancer) tick() {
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
			b.transients.sweep()
		}
	}
}
