package lb

import "github.com/weir-lb/weir/lb/activity"

// TakeUpstreamActivity calls upstream.Table.TakeActivity. Only one reader may use it.
func (b *Balancer) TakeUpstreamActivity() []activity.Upstream { return b.upstreamTable.TakeActivity() }

// OnDiscoveryChange calls upstream.Table.OnDiscoveryChange.
func (b *Balancer) OnDiscoveryChange(f func(activity.DiscoveryChange)) {
	b.upstreamTable.OnDiscoveryChange(f)
}
