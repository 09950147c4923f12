package node

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/api"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/replica"
)

// dataPlane implements Balancer with package lb, its cluster sync and its API.
type dataPlane struct {
	*lb.Balancer
	syncer      *clusterSync
	api         *api.Server
	replication *replica.Process
	started     time.Time
}

// newDataPlane returns the production Balancer.
func newDataPlane(o BalancerOptions) (Balancer, error) {
	resolver := discovery.New()
	f := newClusterSync(resolver, o.Log)
	apiServer := &api.Server{Resolver: resolver, Version: o.Version}
	replication := replica.New(replica.Options{Admin: apiServer, Log: o.Log})
	options := lb.Options{
		Admin: replication,
		Logs:  o.Logs, Log: o.Log, Version: o.Version, Resolver: resolver,
		ReadFile: o.ReadFile, Bind: o.Bind, RemoveSocket: o.RemoveSocket, BlockNewConns: o.Fence,
	}
	if o.Clustered {
		options.ClusterSync = f
	}
	var err error
	if f.balancer, err = lb.New(options); err != nil {
		return nil, err
	}
	apiServer.Balancer, replication.Balancer = f.balancer, f.balancer
	return &dataPlane{f.balancer, f, apiServer, replication, time.Now()}, nil
}

// clusterSyncOf returns b's cluster sync, or nil if b is not a dataPlane.
func clusterSyncOf(b Balancer) *clusterSync {
	if d, ok := b.(*dataPlane); ok {
		return d.syncer
	}
	return nil
}

// Prepare implements Balancer.
func (d *dataPlane) Prepare(cfg *config.Config) (Generation, error) {
	p, err := d.Balancer.Prepare(cfg)
	if err != nil {
		return nil, err
	}
	g := &generation{Prepared: p, plane: d, stopPreResolve: func() {}}
	if d.HasConfig() {
		g.stopPreResolve = d.syncer.preResolve(p)
	}
	return g, nil
}

// Close implements Balancer.
func (d *dataPlane) Close() error {
	d.syncer.close()
	return errors.Join(d.Balancer.Close(), d.replication.Close())
}

// generation is a prepared configuration with its pre-resolved upstreams.
type generation struct {
	*lb.Prepared
	plane          *dataPlane
	stopPreResolve func()
}

// Start implements Generation.
func (g *generation) Start() (retired <-chan struct{}) {
	retired = g.Prepared.Start()
	g.plane.syncer.setWatches(g.plane.Queries())
	g.stopPreResolve()
	return retired
}

// Discard implements Generation.
func (g *generation) Discard() {
	g.stopPreResolve()
	g.Prepared.Discard()
}
