// Package tracing lets an operator trace chosen requests on all nodes for a limited time. The rule is a replicated document, so it
// also reaches the nodes that start or reconnect later. Package lb records the traces, and package monitor lists them.
package tracing

import (
	"context"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/transport"
)

// Rule says which requests are traced, and until when.
type Rule struct {
	Filter  Filter    `json:"filter"`
	Expires time.Time `json:"expires"`
	Actor   string    `json:"actor"`
}

var storedRule = store.Document[Rule]{Key: "trace-rule", Version: 1}

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env          *admin.Env
	writer       writerAPI
	store        *store.Store
	balancer     balancerAPI
	confirmQuery *admin.Query[uint64, string]
	installMu    sync.Mutex // keeps an older rule from replacing a newer one
}

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env, documents *store.Store, balancer balancerAPI, writer writerAPI) *Service {
	svc := &Service{env: env, writer: writer, store: documents, balancer: balancer}
	svc.confirmQuery = admin.NewQuery(env, "trace-rule", svc.confirm)
	svc.confirmQuery.Timeout = 2 * transport.RPCTimeout
	return svc
}

// Controllers implements admin.Feature.
func (svc *Service) Controllers() []admin.Controller {
	return []admin.Controller{{Name: "trace rule", Run: svc.run, PrimaryOnly: true}}
}

func (svc *Service) run(ctx context.Context) {
	var installed uint64
	for {
		changed := svc.store.Changed()
		if revision := svc.store.Revision(storedRule.Key); revision != installed {
			installed = revision
			if err := svc.install(); err != nil {
				svc.env.Log.Logf(errorlog.Error, 0, `cannot apply the rule of "weir trace": %v`, err)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// activeRule returns nil if there is no rule, or it has expired.
func (svc *Service) activeRule() (*Rule, error) {
	rule, _, err := storedRule.Read(svc.store)
	if err != nil || !time.Now().Before(rule.Expires) {
		return nil, err
	}
	return &rule, nil
}

// install passes the stored rule to the balancer, which observes its expiry.
func (svc *Service) install() error {
	svc.installMu.Lock()
	defer svc.installMu.Unlock()
	var compiled *lb.TraceRule
	rule, err := svc.activeRule()
	if rule != nil {
		compiled, err = rule.Filter.compile()
	}
	if compiled != nil {
		compiled.Expires = rule.Expires
	}
	svc.balancer.SetTraceRule(compiled)
	return err
}

// confirm installs a revision of the rule, and returns why it has no effect on this node, or "".
func (svc *Service) confirm(revision uint64) (problem string) {
	ctx, cancel := context.WithTimeout(context.Background(), transport.RPCTimeout)
	defer cancel()
	if svc.writer.AwaitApplied(ctx, revision) != nil {
		return "has not applied the change yet"
	}
	if err := svc.install(); err != nil {
		return err.Error()
	}
	if svc.isTracingOff() {
		return `has "trace_requests off"`
	}
	return ""
}

func (svc *Service) isTracingOff() bool {
	conf := svc.balancer.Config()
	return conf != nil && conf.HTTP != nil && conf.HTTP.Trace.Off
}
