package node

import (
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/control"
)

// Explain returns the steps that a request would take through the configuration file, without any runtime state. It starts
// nothing and opens no log.
func Explain(o Options, query control.ExplainRequest) ([]string, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	cfg, err := o.load()
	if err != nil {
		return nil, err
	}
	q, names := explainQuery(query), discovery.New()
	q.Answer = func(p *lb.Prepared) {
		stop := newClusterSync(names, nil).preResolve(p)
		stop()
	}
	return lb.Explain(lb.Options{Version: o.Version, Resolver: names}, cfg, q)
}

// Explain implements control.Admin.
func (o *adminService) Explain(q control.ExplainRequest) ([]string, error) {
	return o.balancer.Explain(explainQuery(q))
}

func explainQuery(q control.ExplainRequest) lb.ExplainRequest {
	return lb.ExplainRequest{Method: q.Method, URL: q.URL, Header: q.Header, Client: q.Client}
}
