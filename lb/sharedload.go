package lb

import (
	"github.com/weir-lb/weir/lb/limit"
	"github.com/weir-lb/weir/lb/loadsync"
)

// SharedLoadZones returns the upstreams and limit_conn zones whose load is shared with the cluster. The names are the same on all nodes.
// The map is read-only.
func (b *Balancer) SharedLoadZones() map[string]loadsync.Zone {
	return b.currentOrEmptyGeneration().sharedLoadZones
}

// configureSharedLoad collects the result of SharedLoadZones, once the upstreams are committed.
func (g *generation) configureSharedLoad(isClustered bool) {
	g.sharedLoadZones = map[string]loadsync.Zone{}
	for key, u := range g.upstreams {
		if shared := u.upstream.SharedLoad(); shared != nil {
			g.sharedLoadZones["upstream "+string(key)] = shared
		}
	}
	for prefix, zones := range map[string]limit.Zones{"limit_conn ": g.limitZones, "stream limit_conn ": g.streamLimitZones} {
		for name, z := range zones {
			if z.Connections == nil {
				continue
			}
			if shared := z.Connections.SetShared(z.Conf.Sync && isClustered); shared != nil {
				g.sharedLoadZones[prefix+name] = shared
			}
		}
	}
}
