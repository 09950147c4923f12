package api

import "github.com/weir-lb/weir/node/monitor"

// The metrics of virtual IPs and BGP.
var (
	virtualIPHoldersMetric = metricSpec{"weir_cluster_address_nodes", "Nodes that hold a virtual IP; 1 except during a failover.", []string{"address"}}
	hookFailuresTotal      = metricSpec{
		"weir_virtual_ip_hook_failures_total",
		"Total failed runs of a virtual IP's hook on this node.",
		[]string{"address"},
	}

	bgpSessionUpMetric = metricSpec{"weir_bgp_session_up", "1 if the BGP session with a neighbor is established, else 0.", []string{"neighbor"}}
	bgpRoutesMetric    = metricSpec{"weir_bgp_announced_routes", "Addresses that this node announces to a BGP neighbor.", []string{"neighbor"}}
	bgpErrorsTotal     = metricSpec{"weir_bgp_session_errors_total", "Total failed attempts and lost sessions with a BGP neighbor.", []string{"neighbor"}}
	bgpLastErrorMetric = metricSpec{
		"weir_bgp_session_last_error_timestamp_seconds",
		"Unix time of the last error with a BGP neighbor; reason is connect, closed, hold_timer, notification or protocol.",
		[]string{"neighbor", "reason"},
	}
)

func (c *metricsScrape) collectVirtualIPs(list []monitor.VirtualIP) {
	for _, ip := range list {
		c.emitGauge(virtualIPHoldersMetric, float64(len(ip.Nodes)), ip.Address)
		if ip.Hook != nil {
			c.emitCounter(hookFailuresTotal, float64(ip.Hook.Failures), ip.Address)
		}
	}
}

func (c *metricsScrape) collectBGP(status *monitor.BGPStatus) {
	if status == nil {
		return
	}
	for _, s := range status.Sessions {
		c.emitGauge(bgpSessionUpMetric, boolToFloat(s.IsEstablished()), s.Neighbor)
		c.emitGauge(bgpRoutesMetric, float64(len(s.Announced)), s.Neighbor)
		c.emitCounter(bgpErrorsTotal, float64(s.Errors), s.Neighbor)
		if e := s.LastError; e != nil {
			c.emitGauge(bgpLastErrorMetric, float64(e.Time.UnixMilli())/1000, s.Neighbor, e.Reason)
		}
	}
}
