package api

import (
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/limit/zone"
)

// limits returns the limit zones of the requested block, http or stream.
func (c *call) limits() limit.Zones {
	a := c.Balancer.Activity()
	if c.stream {
		return a.StreamLimits
	}
	return a.Limits
}

func limitConns(c *call) collection {
	out := collection{}
	for name, z := range c.limits() {
		if z.Connections != nil {
			n := z.Tally().Counts()
			out[name] = limitConnObject{n[zone.Passed], n[zone.Rejected], n[zone.RejectedDryRun]}
		}
	}
	return out
}

func limitReqs(c *call) collection {
	out := collection{}
	for name, z := range c.limits() {
		if z.Requests != nil {
			n := z.Tally().Counts()
			out[name] = limitReqObject{n[zone.Passed], n[zone.Delayed], n[zone.Rejected], n[zone.DelayedDryRun], n[zone.RejectedDryRun]}
		}
	}
	return out
}

func resetLimit(c *call, name string) { c.limits()[name].Tally().Reset() }
