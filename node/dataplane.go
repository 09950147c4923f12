package node

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/api"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/poolsync"
	"github.com/weir-lb/weir/node/process/replica"
	"github.com/weir-lb/weir/node/statesync"
)

// dataPlane is the production Balancer. It combines package lb with cluster sync, discovery and the API.
type dataPlane struct {
	*lb.Balancer
	syncer      *statesync.Syncer
	pools       *poolsync.Service
	failover    *failover.Service // set before the cluster opens
	api         *api.Server
	replication *replica.Replicator
	startTime   time.Time
	acme        *acmeClient
	certs       *certs.Service // nil in a dry run
}

// newDataPlane returns the production Balancer.
func newDataPlane(o BalancerOptions) (Balancer, error) {
	resolver := discovery.New()
	resolver.SetTasks(o.Tasks)
	resolver.SetHost(o.Host)
	syncer := statesync.New(o.Log)
	apiServer := &api.Server{Resolver: resolver, Version: o.Version}
	replication := replica.New(replica.Options{Admin: apiServer, MaxAPIBodyBytes: apiServer.MaxBodyBytes, Log: o.Log, Tasks: o.Tasks})
	acme := &acmeClient{host: o.Host, readFile: o.ReadFile}
	options := lb.Options{
		Admin: replication, ACMEChallengeResponse: acme.respondToChallenge,
		Logs: o.Logs, Log: o.Log, Tasks: o.Tasks, Host: o.Host, Version: o.Version, Resolver: resolver,
		ReadFile: o.ReadFile, CertFileVersion: o.FileVersion, Bind: o.Bind, RemoveSocket: o.RemoveSocket, BlockNewConns: o.BlockNewConns,
	}
	plane := &dataPlane{syncer: syncer, api: apiServer, replication: replication, acme: acme}
	if o.Clustered {
		options.ClusterSync = syncer
		options.Pacer = o.Pacer
		options.LastFaultAt = func() time.Time { return plane.failover.LastFaultAt() }
	}
	balancer, err := lb.New(options)
	if err != nil {
		return nil, err
	}
	pools := poolsync.New(poolsync.Options{
		Balancer: balancer,
		Resolver: resolver,
		Log:      o.Log,
		Host:     o.Host,
		Tasks:    o.Tasks,
		ReadFile: o.ReadFile,
	})
	syncer.Balancer = balancer
	syncer.Pools = pools
	apiServer.Balancer = balancer
	replication.Balancer = balancer
	plane.Balancer = balancer
	plane.pools = pools
	plane.startTime = time.Now()
	return plane, nil
}

// Prepare implements Balancer.
func (d *dataPlane) Prepare(cfg *config.Config) (Generation, error) {
	if err := d.pools.CheckProviders(cfg); err != nil {
		return nil, err
	}
	activateACME, err := d.acme.prepare(cfg)
	if err != nil {
		return nil, err
	}
	p, err := d.Balancer.Prepare(cfg)
	if err != nil {
		return nil, err
	}
	g := &preparedGeneration{PreparedConfig: p, cfg: cfg, dataPlane: d, activateACME: activateACME, stopPreResolve: func() {}}
	if d.HasConfig() {
		g.stopPreResolve = d.pools.PreResolve(p)
	}
	return g, nil
}

// Check implements Balancer.
func (d *dataPlane) Check(cfg *config.Config) error {
	_, acmeErr := d.acme.prepare(cfg)
	return errors.Join(d.pools.CheckProviders(cfg), acmeErr, d.Balancer.Check(cfg))
}

// Close implements Balancer.
func (d *dataPlane) Close() error {
	d.pools.Close()
	return errors.Join(d.Balancer.Close(), d.replication.Close())
}

// preparedGeneration is a compiled configuration that is ready to start. It implements Generation.
type preparedGeneration struct {
	*lb.PreparedConfig
	cfg            *config.Config
	dataPlane      *dataPlane
	stopPreResolve func()
	activateACME   func()
}

// Start implements Generation.
func (g *preparedGeneration) Start() (retired <-chan struct{}) {
	isReload := g.dataPlane.HasConfig()
	if !isReload { // the first configuration was prepared before the cluster's stored DNS answers were loaded, so supply them now
		g.dataPlane.pools.FillCommittedDNSAnswers(g.PreparedConfig)
	}
	if g.dataPlane.certs != nil {
		g.dataPlane.certs.KeepPreviousCertificates(g.cfg)
	}
	retired = g.PreparedConfig.Start()
	g.activateACME()
	g.dataPlane.pools.SetDNSWatches(g.dataPlane.DNSQueries())
	g.stopPreResolve()
	if isReload {
		g.dataPlane.pools.RecheckNames()
	}
	return retired
}

// Discard implements Generation.
func (g *preparedGeneration) Discard() {
	g.stopPreResolve()
	g.PreparedConfig.Discard()
}

// locality returns the "locality" of the current configuration.
func (d *dataPlane) locality() string {
	if conf := d.Config(); conf != nil {
		return conf.Locality
	}
	return ""
}
