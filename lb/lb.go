package lb

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/htpasswd"
	"github.com/weir-lb/weir/lb/httpserver"
	"github.com/weir-lb/weir/lb/internal/hostsfile"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/oidc"
	"github.com/weir-lb/weir/lb/otel"
	"github.com/weir-lb/weir/lb/quicserver"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/wire"
	"github.com/weir-lb/weir/lb/yield"
)

// New returns a balancer without a configuration.
func New(o Options) (*Balancer, error) {
	if o.Hostname == "" {
		o.Hostname, _ = os.Hostname() // on error $hostname is empty
	}
	warn := func(err error) { o.Log.Logf(errorlog.Warn, 0, "%v", err) }
	b := &Balancer{systemResolver: hostsfile.NewResolver(o.Host, dnsLookupTimeout), stats: stats.NewCollector(), spanExporters: otel.NewExporterGroup(),
		options: o, ticketKeys: tlsconfig.NewTicketKeys(), stickyKeys: newStickyKeys(o.ClusterSync, o.Tasks), clusterPublisher: newPublisher(o.ClusterSync),
		passwordFiles: htpasswd.NewFileCache(warn), jwtKeyFiles: access.NewJWTKeyFileCache(warn), stop: make(chan struct{}),
	}
	b.keyvals.Host = o.Host
	b.oidc = oidc.NewService(o.Log, o.Tasks)
	var share tlsconfig.ClusterOCSPFetchFunc
	b.traces.created = time.Now()
	checks := health.CheckerOptions{Log: o.Log, Tasks: o.Tasks}
	if o.ClusterSync != nil {
		share = o.ClusterSync.ShareStaple
		checks.SendReport = o.ClusterSync.Report
	}
	b.ocsp = tlsconfig.NewOCSPClient(func(text string) { o.Log.Logf(errorlog.Error, 0, "%s", text) }, share)
	b.ocsp.Tasks = o.Tasks
	b.ocsp.Host = o.Host
	b.sockets = listen.New(listen.Config{
		Tasks: o.Tasks,
		Host:  o.Host,
		Pacer: o.Pacer,
		Bind:  b.bindSocket, RemoveSocketFile: o.RemoveSocket, BlockNewConns: o.BlockNewConns,
		OnAccept:      func(nc net.Conn, s *listen.Socket) { b.httpServer.Accept(nc, s) },
		ShedIdleConns: b.shedIdleConns,
		ServeUDP:      b.serveUDP,
		ReportError:   b.logSocketError,
	})
	var err error
	b.rsaSigningCPUSlots, err = yield.New(o.Host)
	if err != nil {
		return nil, err
	}
	b.managedCerts = tlsconfig.NewManagedStore(b.rsaSigningCPUSlots)
	b.httpServer, err = httpserver.New(httpserver.Options{
		Log: o.Log, Tasks: o.Tasks, Version: o.Version, CountConnsAwaitingData: b.sockets.NumConnsAwaitingData, ShedConns: b.shedIdleConns,
		Host:         o.Host,
		Pacer:        o.Pacer,
		TraceRefusal: b.traceConnRefusal,
		ServeNonHTTP: func(nc net.Conn, s *listen.Socket) bool { return b.streamServer.Serve(nc, s) },
	})
	if err != nil {
		return nil, err
	}
	b.streamServer = stream.New(stream.Options{
		Log:               o.Log,
		Clients:           b.httpServer.Clients(),
		Pacer:             o.Pacer,
		TLSStats:          &b.httpServer.TLS,
		HandOffToListener: b.sockets.HandOff,
		TraceRefusal:      b.traceConnRefusal,
	})
	b.quicServer = quicserver.New(quicserver.Options{
		Log: o.Log, Tasks: o.Tasks, Settings: b.quicSettings, HasCapacity: b.httpServer.Clients().HasQUICCapacity,
		TLSConfig: b.httpServer.QUICTLSConfig(), ConnContext: b.httpServer.QUICConnContext, Accept: b.httpServer.AcceptQUIC,
	})
	b.onDemandUpstreams.tasks = o.Tasks
	b.onDemandUpstreams.resolver = o.Resolver
	b.upstreamTable.Now = wire.Now
	b.healthChecker = health.NewChecker(checks)
	b.updateMemoryBudgets()
	go o.Tasks.Loop(b.stop, "memory watch", b.watchMemory)
	go o.Tasks.Loop(b.stop, "balancer maintenance", b.maintenanceLoop)
	if o.ClusterSync != nil {
		go o.Tasks.Loop(b.stop, "sticky session publishing", b.publishSessionsLoop)
		go o.Tasks.Loop(b.stop, "rate limit publishing", b.publishLimitCountsLoop)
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
	return b.sockets.TestBind(c.g.listenSpecs)
}

// Compile is like Check, but binds no socket. With Options.Offline its error may repeat a message.
func (b *Balancer) Compile(conf *config.Config) error {
	c, err := b.compile(conf)
	if err == nil {
		c.g.close()
	}
	return err
}

// PreparedConfig is a compiled configuration that is ready to start.
type PreparedConfig struct {
	b            *Balancer
	c            *compiler
	listenChange *listen.SocketSetChange
}

// Prepare compiles a configuration alongside the active one and binds its new sockets. On error nothing has changed.
func (b *Balancer) Prepare(conf *config.Config) (*PreparedConfig, error) {
	c, err := b.compile(conf)
	if err != nil {
		return nil, err
	}
	if err := c.markLiveReadyListeners(); err != nil {
		c.g.close()
		return nil, err
	}
	change, err := b.sockets.Open(c.g.listenSpecs)
	if err != nil {
		c.g.close()
		return nil, err
	}
	bindings := change.Bindings()
	c.g.SocketBindings = make(map[*listen.Socket]*listen.SocketBinding, len(bindings))
	for i := range bindings {
		c.g.SocketBindings[bindings[i].Socket] = &bindings[i]
	}
	return &PreparedConfig{b: b, c: c, listenChange: change}, nil
}

// Start activates the configuration. The returned channel is closed when the last request of the previous configuration
// has finished; it is nil if there was no previous one.
func (p *PreparedConfig) Start() (retired <-chan struct{}) {
	b := p.b
	p.c.commitPoolsAndZones()
	p.c.g.configureSharedLoad(b.options.ClusterSync != nil)
	b.updateMemoryBudgets()
	p.c.g.activatedAt = time.Now()
	p.c.g.caches.start()
	b.applyDeferredPurges(&p.c.g.caches)
	p.c.g.spanExporter.Start()
	p.listenChange.QueueConnections()
	old := b.currentGen.Swap(p.c.g)
	b.watchCertificates(p.c.g)
	b.streamServer.SetSite(p.c.g.streamSite)
	b.httpServer.CountByLocation(p.c.g.conf.Shared != nil)
	b.httpServer.SetGeneration(p.c.g.Generation)
	trySignal(b.clusterPublisher.sessionsPending) // publish the sticky sessions learned under the previous configuration
	b.healthChecker.Apply(p.c.g.upstreamHealthChecks)
	if err := errors.Join(p.listenChange.Commit(), b.saveUpstreamStateFiles(p.c.g)); err != nil {
		b.options.Log.Logf(errorlog.Alert, 0, "%v", err)
	}
	if old == nil {
		return nil
	}
	for name, u := range old.upstreams {
		if p.c.g.upstreams[name] == nil {
			u.idleConns.Close()
		}
	}
	b.httpServer.WakeIdle()
	old.flushAndUnbufferLogs()
	old.Release()
	return old.Retired
}

// HasConfig reports whether a configuration is active.
func (b *Balancer) HasConfig() bool { return b.currentGen.Load() != nil }

// Discard releases what Prepare acquired. Call it instead of Start.
func (p *PreparedConfig) Discard() {
	p.c.g.close()
	if err := p.listenChange.Abort(); err != nil {
		p.b.options.Log.Logf(errorlog.Alert, 0, "%v", err)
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
	if b.acceptPaused.Load() {
		b.stopHealthChecks()
	}
	return b.httpServer.Drain(ctx, func() error {
		defer b.quicServer.AwaitHandshakes(ctx)
		return b.sockets.Drain()
	})
}

// DrainIPs prepares for IP addresses to be removed from this host. It asks their clients to disconnect, briefly blocks
// new connections, then closes those that remain. Other addresses are unaffected. It takes at most half a second. If
// lost is true, the host no longer has the addresses, and their connections are closed at once. The caller must call
// removed once the addresses are off the host.
func (b *Balancer) DrainIPs(addrs []netip.Addr, lost bool) (removed func()) {
	clients := b.httpServer.Clients()
	if lost {
		clients.CloseIPs(addrs)
		return clients.EndIPDrain
	}
	clients.DrainIPs(addrs, func() {
		b.sockets.BlockIPs(addrs)
		b.quicServer.BlockIPs(addrs)
	})
	return func() {
		b.sockets.UnblockIPs()
		b.quicServer.BlockIPs(nil)
		clients.EndIPDrain()
	}
}

// Close shuts down immediately. Requests in flight see their client as disconnected.
func (b *Balancer) Close() error {
	if b.closed.Swap(true) {
		return nil
	}
	close(b.stop)
	err := b.sockets.Close()
	b.healthChecker.Close()
	b.watchCertificates(nil)
	b.ocsp.Close()
	b.oidc.Stop(0)
	b.httpServer.Close()
	err = errors.Join(err, b.quicServer.Close())
	if g := b.currentGen.Load(); g != nil {
		for _, z := range g.upstreams {
			z.idleConns.Close()
		}
		g.caches.close()
		g.flushAndUnbufferLogs()
	}
	b.spanExporters.Close()
	b.onDemandUpstreams.close()
	return errors.Join(err, b.rsaSigningCPUSlots.Close())
}

// EnableArenaPoisoning makes the per-request allocators overwrite freed memory, so that tests detect use after free.
func (b *Balancer) EnableArenaPoisoning() { b.httpServer.EnableArenaPoisoning() }

// maintenanceLoop runs periodic maintenance once a second.
func (b *Balancer) maintenanceLoop() {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-b.stop:
			return
		case now := <-t.C:
			b.httpServer.Tick(now)
			b.quicServer.Tick(now)
			b.checkOverload()
			b.streamServer.DropOutdatedSessions()
			if err := b.upstreamTable.ExpireRemovedServers(now); err != nil {
				b.options.Log.Logf(errorlog.Alert, 0, "cannot drop the servers whose drain_removed time has passed: %v", err)
			}
			b.idleConnSweeper.Sweep()
			b.advanceRetryBudgets()
			if g := b.currentGen.Load(); g != nil {
				for _, s := range g.sessionZones {
					s.sessions.Expire(now.UnixNano())
				}
			}
			b.oidc.Sweep(now)
			b.onDemandUpstreams.sweep()
			b.healthChecker.SweepIdleConns()
		}
	}
}
