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

// dataPlane is package lb behind the interface that a node drives, and what
// feeds it.
type dataPlane struct {
	*lb.Balancer
	feed        *feed
	api         *api.Server
	replication *replica.Process
	began       time.Time
}

// newDataPlane makes the balancer that serves in earnest.
func newDataPlane(o BalancerOptions) (Balancer, error) {
	names := discovery.New()
	f := newFeed(names, o.Log)
	answers := &api.Server{Resolver: names, Version: o.Version}
	replication := replica.New(replica.Options{Admin: answers, Log: o.Log})
	options := lb.Options{
		Admin: replication,
		Logs:  o.Logs, Log: o.Log, Version: o.Version, Resolver: names,
		ReadFile: o.ReadFile, Bind: o.Bind, RemoveSocket: o.RemoveSocket, Fence: o.Fence,
	}
	if o.Clustered {
		options.Outlet = f
	}
	var err error
	if f.balancer, err = lb.New(options); err != nil {
		return nil, err
	}
	answers.Balancer, replication.Balancer = f.balancer, f.balancer
	return &dataPlane{f.balancer, f, answers, replication, time.Now()}, nil
}

// feedOf gives what feeds a balancer with what nodes share; nil for one that
// takes none of it.
func feedOf(b Balancer) *feed {
	if d, ok := b.(*dataPlane); ok {
		return d.feed
	}
	return nil
}

// Prepare implements Balancer.
func (d *dataPlane) Prepare(cfg *config.Config) (Generation, error) {
	p, err := d.Balancer.Prepare(cfg)
	if err != nil {
		return nil, err
	}
	g := &generation{Prepared: p, plane: d, endAhead: func() {}}
	if d.Serves() {
		g.endAhead = d.feed.resolveAhead(p)
	}
	return g, nil
}

// Close implements Balancer.
func (d *dataPlane) Close() error {
	d.feed.close()
	return errors.Join(d.Balancer.Close(), d.replication.Close())
}

// generation is a prepared configuration with what is known of its upstreams.
type generation struct {
	*lb.Prepared
	plane    *dataPlane
	endAhead func() // ends what was followed for its beginning
}

// Start implements Generation.
func (g *generation) Start() (retired <-chan struct{}) {
	retired = g.Prepared.Start()
	g.plane.feed.follow(g.plane.Queries())
	g.endAhead()
	return retired
}

// Discard implements Generation.
func (g *generation) Discard() {
	g.endAhead()
	g.Prepared.Discard()
}
