package api

import (
	"strconv"

	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/request"
)

// responsesObjectOf sums response counts by status class. From API version 7 on it also lists each status code.
func (c *apiCall) responsesObjectOf(statuses map[int]uint64) (o responsesObject) {
	for status, n := range statuses {
		class := o.statusClassCounter(status)
		if class == nil { // not an HTTP status: there was no response
			continue
		}
		*class += n
		o.Total += n
		if c.apiVersion < 7 {
			continue
		}
		if o.Codes == nil {
			o.Codes = map[string]uint64{}
		}
		o.Codes[strconv.Itoa(status)] = n
	}
	return o
}

// statusClassCounter returns the counter for the class of status, or nil if there is none.
func (o *responsesObject) statusClassCounter(status int) *uint64 {
	classes := [...]*uint64{nil, &o.Informational, &o.Success, &o.Redirection, &o.ClientErrors, &o.ServerErrors}
	if i := status / 100; i > 0 && i < len(classes) {
		return classes[i]
	}
	return nil
}

func serverZoneObjects(c *apiCall) objectsByName {
	out := objectsByName{}
	for name, z := range c.Balancer.ProcessStats().ServerZones {
		n := z.Counts()
		o := serverZoneObject{
			Processing: n.Processing,
			Requests:   n.Requests(),
			Responses:  c.responsesObjectOf(n.Statuses),
			Discarded:  n.Discarded,
			Received:   n.Received,
			Sent:       n.Sent,
		}
		if c.apiVersion >= 8 && z.TLS.HasHandshakes() {
			t := tlsStatsObjectOf(&z.TLS)
			o.SSL = &t
		}
		out[name] = o
	}
	return out
}

func streamZoneObjects(c *apiCall) objectsByName {
	out := objectsByName{}
	for name, z := range c.Balancer.ProcessStats().StreamZones {
		n := z.Counts()
		o := streamZoneObject{Processing: n.Processing, Connections: n.Requests(), Discarded: n.Discarded, Received: n.Received, Sent: n.Sent}
		r := c.responsesObjectOf(n.Statuses)
		o.Sessions.Success = r.Success
		o.Sessions.ClientErrors = r.ClientErrors
		o.Sessions.ServerErrors = r.ServerErrors
		o.Sessions.Total = r.Total
		if z.TLS.HasHandshakes() {
			t := tlsStatsObjectOf(&z.TLS)
			o.SSL = &t
		}
		out[name] = o
	}
	return out
}

func locationZoneObjects(c *apiCall) objectsByName {
	out := objectsByName{}
	for name, z := range c.Balancer.ProcessStats().LocationZones {
		n := z.Counts()
		out[name] = locationZoneObject{
			Requests: n.Requests(), Responses: c.responsesObjectOf(n.Statuses), Discarded: n.Discarded, Received: n.Received, Sent: n.Sent,
		}
	}
	return out
}

func cacheObjects(c *apiCall) objectsByName {
	out := objectsByName{}
	for name, z := range c.Balancer.ProcessStats().Caches {
		size := z.Stats()
		out[name] = cacheObject{
			Size:        size.DiskBytes,
			MaxSize:     size.MaxSize,
			Cold:        size.IndexLoading,
			Hit:         cacheReadStats(z, request.CacheHit),
			Stale:       cacheReadStats(z, request.CacheStale),
			Updating:    cacheReadStats(z, request.CacheUpdating),
			Revalidated: cacheReadStats(z, request.CacheRevalidated),
			Miss:        cacheReadWriteStats(z, request.CacheMiss),
			Expired:     cacheReadWriteStats(z, request.CacheExpired),
			Bypass:      cacheReadWriteStats(z, request.CacheBypass),
		}
	}
	return out
}

func cacheReadStats(z *cache.Zone, s request.CacheStatus) cacheReadStatsObject {
	n := z.CountsForStatus(s)
	return cacheReadStatsObject{n.Responses, n.Bytes}
}

func cacheReadWriteStats(z *cache.Zone, s request.CacheStatus) cacheReadWriteStatsObject {
	n := z.CountsForStatus(s)
	return cacheReadWriteStatsObject{cacheReadStats(z, s), n.ResponsesKept, n.BytesKept}
}

// slabPageSize is the unit in which the API reports the memory of zones, in bytes.
const slabPageSize = 4096

// slabObjects reports the memory use of each zone in NGINX Plus's slab format, with a single slot size: the average
// entry size, rounded up to a power of two.
func slabObjects(c *apiCall) objectsByName {
	out := objectsByName{}
	for name, z := range c.Balancer.ZoneUsages() {
		used := z.Used/slabPageSize + 1
		free := max(z.Size/slabPageSize-used, 0)
		slot := int64(64)
		for z.Entries > 0 && slot*z.Entries < z.Used {
			slot *= 2
		}
		out[name] = slabObject{
			Pages: slabUsageObject{used, free},
			Slots: map[string]slabSlotObject{
				strconv.FormatInt(slot, 10): {slabUsageObject: slabUsageObject{z.Entries, max(z.Size-z.Used, 0) / slot}, Requests: z.Entries},
			},
		}
	}
	return out
}

func getZoneSync(c *apiCall) (any, error) {
	if !c.Balancer.HasZoneSync() {
		return nil, pathNotFound()
	}
	o := zoneSyncStatusObject{Zones: map[string]zoneRecordCountsObject{}}
	for name, z := range c.Balancer.ZoneUsages() {
		if z.Sync {
			o.Zones[name] = zoneRecordCountsObject{Pending: z.UnsentChanges, Total: z.Entries}
		}
	}
	if c.admin != nil {
		o.Status = syncStatusOf(c.admin.Cluster)
	}
	return o, nil
}

// syncStatusOf returns the counters of this node's link to the other nodes.
func syncStatusOf(c clusterAPI) syncStatusObject {
	l := c.Link()
	if l == nil {
		return syncStatusObject{}
	}
	t := l.Traffic()
	return syncStatusObject{
		BytesIn: t.BytesIn, BytesOut: t.BytesOut, MessagesIn: t.MessagesIn, MessagesOut: t.MessagesOut,
		NodesOnline: len(c.OtherAliveNodes()),
	}
}
