package failover

import (
	"sync"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/bgp"
)

// Metrics implements admin.MetricSource.
func (s *Service) Metrics() []admin.Metric {
	virtualIPs := sync.OnceValue(s.VirtualIPs)
	sessions := sync.OnceValue(s.opts.Speaker.Status)
	return []admin.Metric{
		{
			Name:   "weir_cluster_address_nodes",
			Help:   "Nodes that hold a virtual IP; 1 except during a failover.",
			Type:   admin.Gauge,
			Labels: []string{"address"},
			Collect: admin.CollectEach(virtualIPs, func(out admin.Samples, ip VirtualIP) {
				out.Add(uint64(len(ip.Nodes)), ip.Address)
			}),
		},
		{
			Name:   "weir_virtual_ip_hook_failures_total",
			Help:   "Total failed runs of a virtual IP's hook on this node.",
			Type:   admin.Counter,
			Labels: []string{"address"},
			Collect: admin.CollectEach(virtualIPs, func(out admin.Samples, ip VirtualIP) {
				if ip.Hook != nil {
					out.Add(ip.Hook.Failures, ip.Address)
				}
			}),
		},
		{
			Name:   "weir_bgp_session_up",
			Help:   "1 if the BGP session with a neighbor is established, else 0.",
			Type:   admin.Gauge,
			Labels: []string{"neighbor"},
			Collect: admin.CollectEach(sessions, func(out admin.Samples, s bgp.SessionStatus) {
				out.AddBool(s.IsEstablished(), s.Neighbor)
			}),
		},
		{
			Name:   "weir_bgp_announced_routes",
			Help:   "Addresses that this node announces to a BGP neighbor.",
			Type:   admin.Gauge,
			Labels: []string{"neighbor"},
			Collect: admin.CollectEach(sessions, func(out admin.Samples, s bgp.SessionStatus) {
				out.Add(uint64(len(s.Announced)), s.Neighbor)
			}),
		},
		{
			Name:    "weir_bgp_session_errors_total",
			Help:    "Total failed attempts and lost sessions with a BGP neighbor.",
			Type:    admin.Counter,
			Labels:  []string{"neighbor"},
			Collect: admin.CollectEach(sessions, func(out admin.Samples, s bgp.SessionStatus) { out.Add(s.Errors, s.Neighbor) }),
		},
		{
			Name:   "weir_bgp_session_last_error_timestamp_seconds",
			Help:   "Unix time of the last error with a BGP neighbor; reason is connect, closed, hold_timer, notification or protocol.",
			Type:   admin.Gauge,
			Labels: []string{"neighbor", "reason"},
			Collect: admin.CollectEach(sessions, func(out admin.Samples, s bgp.SessionStatus) {
				if e := s.LastError; e != nil {
					out.AddFloat(float64(e.Time.UnixMilli())/1000, s.Neighbor, e.Reason)
				}
			}),
		},
	}
}
