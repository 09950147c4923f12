package lb

import (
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

// advanceRetryBudgetWindow advances the window of an upstream's retry budget, if it has one.
func (b *Balancer) advanceRetryBudgetWindow(u *upstreamState) {
	if budget := u.proxyTarget.RetryBudget; budget != nil && budget.Tick() {
		text, _ := budget.Status()
		b.options.Log.Logf(errorlog.Error, 0, "upstream %q: retry budget exhausted: %s", u.upstream.Key(), text)
	}
}
