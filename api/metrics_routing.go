package api

import "github.com/weir-lb/weir/node/monitor"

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
