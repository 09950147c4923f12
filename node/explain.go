package node

import (
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/poolsync"
)

// Explain returns the steps that a request would take through the configuration file, without any runtime state. It starts
// nothing and opens no log.
func Explain(o Options, query lifecycle.ExplainRequest) ([]string, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	cfg, err := o.loadConfig()
	if err != nil {
		return nil, err
	}
	q := query.ToBalancerRequest()
	resolver := discovery.New()
	resolver.SetHost(o.Host)
	q.SupplyDNSAnswers = func(p *lb.PreparedConfig) {
		pools := poolsync.New(poolsync.Options{Resolver: resolver, Host: o.Host})
		stop := pools.PreResolve(p)
		stop()
	}
	return lb.Explain(lb.Options{Host: o.Host, Version: o.Version, Resolver: resolver}, cfg, q)
}

// HasSharedConfig reports whether the configuration file has a shared_config block, so that a version may replace its servers.
func (l *RunningInstance) HasSharedConfig() bool { return l.cfg.Shared != nil }
