package lb

import "github.com/weir-lb/weir/lb/limit"

// ZoneUsage describes a named zone of the configuration, which nginx would keep in shared memory.
type ZoneUsage struct {
	Size, Used    int64 // Size is the configured size and Used the part that entries occupy, in bytes
	Entries       int64
	Sync          bool  // the zone has the sync parameter
	UnsentChanges int64 // changes to the zone's entries that have not been sent to other nodes yet
}

// approxPeerBytes is the approximate memory use of an upstream server, in bytes. An upstream is not limited by its zone size.
const approxPeerBytes = 512

// ZoneUsages returns the zones of upstreams, caches, limits, learned sessions and keyval by name. Zones with one name are
// added up.
func (b *Balancer) ZoneUsages() map[string]ZoneUsage {
	g := b.currentOrEmptyGeneration()
	zones := map[string]ZoneUsage{}
	add := func(name string, z ZoneUsage) {
		sum := zones[name]
		zones[name] = ZoneUsage{max(sum.Size, z.Size), sum.Used + z.Used, sum.Entries + z.Entries, sum.Sync || z.Sync, sum.UnsentChanges + z.UnsentChanges}
	}
	for _, u := range g.conf.Upstreams() {
		if u.Zone != "" {
			n := int64(len(g.upstreams[u.Key()].upstream.Pool().Peers()))
			add(u.Zone, ZoneUsage{Size: u.ZoneSize, Used: n * approxPeerBytes, Entries: n})
		}
	}
	if g.conf.HTTP != nil {
		for _, conf := range g.conf.HTTP.CachePaths {
			usage := ZoneUsage{Size: conf.Size}
			if z := g.caches.zones[conf.Zone]; z != nil {
				s := z.Stats()
				usage.Used = s.KeyCount * conf.Size / s.MaxKeys
				usage.Entries = s.KeyCount
			}
			add(conf.Zone, usage)
		}
	}
	for _, limits := range []limit.Zones{g.limitZones, g.streamLimitZones} {
		for name, z := range limits {
			usage := z.Connections.Usage
			if z.Requests != nil {
				usage = z.Requests.Usage
			}
			u := usage()
			add(name, ZoneUsage{z.Conf.Size, int64(u.KeyCount * u.BytesPerKey), int64(u.KeyCount), z.Conf.Sync, int64(u.UnsyncedKeys)})
		}
	}
	for name, z := range g.sessionZones {
		s := z.sessions.Status()
		add(name, ZoneUsage{z.conf.Size, int64(s.Used) * (z.conf.Size / int64(s.Limit)), int64(s.Used), z.conf.Sync, int64(s.Pending)})
	}
	for name, z := range g.keyvals {
		entries, used := z.Usage()
		add(name, ZoneUsage{Size: z.Conf.Size, Used: used, Entries: int64(entries), Sync: z.Conf.Sync})
	}
	return zones
}

// HasZoneSync reports whether the active configuration has the zone_sync directive.
func (b *Balancer) HasZoneSync() bool {
	g := b.currentGen.Load()
	return g != nil && g.conf.HasZoneSync()
}
