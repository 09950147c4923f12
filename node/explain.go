package node

import (
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/control"
)

// Explain returns the steps that a request would take through the configuration file, without any runtime state. It starts
// nothing and opens no log.
func Explain(o Options, asked control.Question) ([]string, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	cfg, err := o.load()
	if err != nil {
		return nil, err
	}
	q, names := lbQuestion(asked), discovery.New()
	q.Answer = func(p *lb.Prepared) {
		stop := newFeed(names, nil).resolveAhead(p)
		stop()
	}
	return lb.Explain(lb.Options{Version: o.Version, Resolver: names}, cfg, q)
}

// Explain implements control.Admin.
func (o *operator) Explain(q control.Question) ([]string, error) {
	return o.balancer.Explain(lbQuestion(q))
}

func lbQuestion(q control.Question) lb.Question {
	return lb.Question{Method: q.Method, URL: q.URL, Header: q.Header, Client: q.Client}
}
