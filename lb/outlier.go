package lb

import (
	"cmp"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/connpool"
	"github.com/weir-lb/weir/lb/upstream"
)

// Upstream returns an active upstream, or nil.
func (b *Balancer) Upstream(key config.UpstreamKey) *upstream.Upstream {
	return b.upstreamTable.Find(key)
}

// RetryBudget returns the retry budget of an active upstream, or nil.
func (b *Balancer) RetryBudget(key config.UpstreamKey) *connpool.RetryBudget {
	if g := b.currentGen.Load(); g != nil && g.upstreams[key] != nil {
		return g.upstreams[key].proxyTarget.RetryBudget
	}
	return nil
}

// advanceRetryBudgets advances the windows of the retry budgets that are in use.
func (b *Balancer) advanceRetryBudgets() {
	b.retryBudgetsInUse.Filter(func(budget *connpool.RetryBudget) bool {
		if budget.Tick() {
			text, _ := cmp.Or(b.RetryBudget(budget.Upstream), budget).Status() // a reload may have changed the limit
			b.options.Log.Logf(errorlog.Error, 0, "upstream %q: retry budget exhausted: %s", budget.Upstream, text)
		}
		return !budget.IsIdle()
	})
}
