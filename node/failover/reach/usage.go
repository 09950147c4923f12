package reach

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
)

const (
	// A request counts less and less: by the factor e after useMemory, and as a served one after servedMemory.
	useMemory    = time.Minute
	servedMemory = time.Hour
	// negligible is the count below which an upstream is forgotten.
	negligible = 0.1
	// goneRetention is how long the last record of a node is kept after it has gone.
	goneRetention = 6 * servedMemory
)

// usage is how much the clients of one node use an upstream, or the whole site.
type usage struct {
	Use    float64 `json:"use"` // recent requests, or open connections if those are more
	Served float64 `json:"served"`
}

func (u usage) plus(o usage) usage { return usage{Use: u.Use + o.Use, Served: u.Served + o.Served} }

func (u usage) after(d time.Duration) usage {
	return usage{Use: u.Use * math.Exp(-float64(d)/float64(useMemory)), Served: u.Served * math.Exp(-float64(d)/float64(servedMemory))}
}

func (u usage) isNegligible() bool { return u.Use < negligible && u.Served < negligible }

// ownUsage counts the requests of this node.
type ownUsage struct {
	requests  map[config.UpstreamKey]usage // without the open connections
	open      map[config.UpstreamKey]int
	all       usage // the finished requests, including those that need no upstream
	updatedAt time.Time
}

// age lets the counts decay until now, and forgets the open connections.
func (o *ownUsage) age(now time.Time) {
	factor := usage{Use: 1, Served: 1}.after(now.Sub(cmp.Or(o.updatedAt, now)))
	o.updatedAt = now
	decay := func(u usage) usage { return usage{Use: u.Use * factor.Use, Served: u.Served * factor.Served} }
	o.all = decay(o.all)
	for key, u := range o.requests {
		o.requests[key] = decay(u)
	}
	maps.DeleteFunc(o.requests, func(_ config.UpstreamKey, u usage) bool { return u.isNegligible() })
	clear(o.open)
}

func (o *ownUsage) add(key config.UpstreamKey, requests, open int, isServed bool) {
	u := o.requests[key]
	u.Use += float64(requests)
	if isServed {
		u.Served = max(u.Served+float64(requests), float64(open))
	}
	o.requests[key] = u
	o.open[key] = open
}

func (o *ownUsage) of(key config.UpstreamKey) usage {
	u := o.requests[key]
	u.Use = max(u.Use, float64(o.open[key]))
	return u
}

func (o *ownUsage) total() usage {
	var proxied usage
	var lasting float64 // the open connections that are not among the recent requests
	for key, u := range o.requests {
		proxied = proxied.plus(u)
		lasting += o.of(key).Use - u.Use
	}
	return usage{Use: max(o.all.Use, proxied.Use) + lasting, Served: max(o.all.Served, proxied.Served)}
}

// mostUsed returns the upstreams by descending use.
func (o *ownUsage) mostUsed() []config.UpstreamKey {
	score := func(key config.UpstreamKey) float64 {
		u := o.of(key)
		return standing{use: u.Use, served: u.Served}.weight()
	}
	return slices.SortedFunc(maps.Keys(o.requests), func(a, b config.UpstreamKey) int {
		return cmp.Or(cmp.Compare(score(b), score(a)), cmp.Compare(a, b))
	})
}

// seenUsage is the last usageRecord of another node. It outlasts the node, whose clients come to the others.
type seenUsage struct {
	encoded []byte
	seenAt  time.Time
}

// clusterUsage is the usage of all nodes at one time.
type clusterUsage struct {
	own    *ownUsage
	others map[upstreamHash]usage
	total  usage
	byNode map[string]usage // the totals of the other nodes
}

func sumUsage(own *ownUsage, seen map[string]seenUsage, now time.Time) *clusterUsage {
	c := &clusterUsage{own: own, others: map[upstreamHash]usage{}, total: own.total(), byNode: map[string]usage{}}
	for id, s := range seen {
		record := decodeUsageRecord(s.encoded)
		age := now.Sub(s.seenAt)
		c.byNode[id] = record.total.after(age)
		c.total = c.total.plus(c.byNode[id])
		for _, entry := range record.upstreams {
			c.others[entry.hash] = c.others[entry.hash].plus(entry.after(age))
		}
	}
	return c
}

func (c *clusterUsage) of(key config.UpstreamKey) usage {
	return c.own.of(key).plus(c.others[hashUpstream(key)])
}

// isIdle reports whether another node is known to have had no clients lately.
func (c *clusterUsage) isIdle(id string) bool {
	total, isKnown := c.byNode[id]
	return isKnown && total.Use < negligible
}
