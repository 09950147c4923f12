package api

import (
	"net/http"
	"strconv"

	"github.com/weir-lb/weir/lb/cache"
	"github.com/weir-lb/weir/lb/request"
)

// responses sums response counts by status class. From API version 7 on it also lists each status code.
func (c *call) responses(statuses map[int]uint64) (o responsesObject) {
	for status, n := range statuses {
		class := o.class(status)
		if class == nil { // no response
			continue
		}
		*class += n
		o.Total += n
		if c.version < 7 {
			continue
		}
		if o.Codes == nil {
			o.Codes = map[string]uint64{}
		}
		o.Codes[strconv.Itoa(status)] = n
	}
	return o
}

// class returns the counter for the class of status, or nil if there is none.
func (o *responsesObject) class(status int) *uint64 {
	classes := [...]*uint64{nil, &o.Informational, &o.Success, &o.Redirection, &o.ClientErrors, &o.ServerErrors}
	if i := status / 100; i > 0 && i < len(classes) {
		return classes[i]
	}
	return nil
}

func serverZones(c *call) collection {
	out := collection{}
	for name, z := range c.Balancer.Activity().ServerZones {
		n := z.Counts()
		o := serverZoneObject{
			Processing: n.Processing, Requests: n.Requests(), Responses: c.responses(n.Statuses), Discarded: n.Discarded, Received: n.Received, Sent: n.Sent,
		}
		if c.version >= 8 && z.TLS.Used() {
			t := tlsOf(&z.TLS)
			o.SSL = &t
		}
		out[name] = o
	}
	return out
}

func streamZones(c *call) collection {
	out := collection{}
	for name, z := range c.Balancer.Activity().StreamZones {
		n := z.Counts()
		o := streamZoneObject{Processing: n.Processing, Connections: n.Requests(), Discarded: n.Discarded, Received: n.Received, Sent: n.Sent}
		r := c.responses(n.Statuses)
		o.Sessions.Success, o.Sessions.ClientErrors, o.Sessions.ServerErrors, o.Sessions.Total = r.Success, r.ClientErrors, r.ServerErrors, r.Total
		if z.TLS.Used() {
			t := tlsOf(&z.TLS)
			o.SSL = &t
		}
		out[name] = o
	}
	return out
}

func locationZones(c *call) collection {
	out := collection{}
	for name, z := range c.Balancer.Activity().LocationZones {
		n := z.Counts()
		out[name] = locationZoneObject{
			Requests: n.Requests(), Responses: c.responses(n.Statuses), Discarded: n.Discarded, Received: n.Received, Sent: n.Sent,
		}
	}
	return out
}

func caches(c *call) collection {
	out := collection{}
	for name, z := range c.Balancer.Activity().Caches {
		size := z.Stats()
		out[name] = cacheObject{
			Size: size.Size, MaxSize: size.MaxSize, Cold: size.Cold,
			Hit: served(z, request.CacheHit), Stale: served(z, request.CacheStale), Updating: served(z, request.CacheUpdating), Revalidated: served(z, request.CacheRevalidated),
			Miss: stored(z, request.CacheMiss), Expired: stored(z, request.CacheExpired), Bypass: stored(z, request.CacheBypass),
		}
	}
	return out
}

func served(z *cache.Zone, s request.CacheStatus) servedObject {
	n := z.CountFor(s)
	return servedObject{n.Responses, n.Bytes}
}

func stored(z *cache.Zone, s request.CacheStatus) servedStoreObject {
	n := z.CountFor(s)
	return servedStoreObject{served(z, s), n.ResponsesKept, n.BytesKept}
}

// slabPageSize is the unit in which the API reports the memory of zones, in bytes.
const slabPageSize = 4096

// slabs reports each zone as one slot class: the power of two that holds its average entry.
func slabs(c *call) collection {
	out := collection{}
	for name, z := range c.Balancer.Zones() {
		used := z.Used/slabPageSize + 1
		free := max(z.Size/slabPageSize-used, 0)
		slot := int64(64)
		for z.Entries > 0 && slot*z.Entries < z.Used {
			slot *= 2
		}
		out[name] = slabObject{
			Pages: usedObject{used, free},
			Slots: map[string]slotObject{strconv.FormatInt(slot, 10): {usedObject: usedObject{z.Entries, max(z.Size-z.Used, 0) / slot}, Requests: z.Entries}},
		}
	}
	return out
}

// SyncStatus describes a node's traffic with the other nodes of its cluster.
type SyncStatus struct {
	BytesIn     uint64 `json:"bytes_in"`
	MessagesIn  uint64 `json:"msgs_in"`
	MessagesOut uint64 `json:"msgs_out"`
	BytesOut    uint64 `json:"bytes_out"`
	NodesOnline int    `json:"nodes_online"` // excluding this node
}

// SyncReporter reports the SyncStatus. The node passed to SetNode may implement it.
type SyncReporter interface{ SyncStatus() SyncStatus }

func zoneSync(c *call) (int, any, error) {
	if !c.Balancer.HasZoneSync() {
		return 0, nil, pathNotFound()
	}
	o := zoneSyncObject{Zones: map[string]syncZoneObject{}}
	for name, z := range c.Balancer.Zones() {
		if z.Sync {
			o.Zones[name] = syncZoneObject{Pending: z.Pending, Total: z.Entries}
		}
	}
	if node := c.node.Load(); node != nil {
		if reporter, ok := (*node).(SyncReporter); ok {
			o.Status = reporter.SyncStatus()
		}
	}
	return http.StatusOK, o, nil
}
