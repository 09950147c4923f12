package api

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// nodeStats summarizes a node's traffic since it started, excluding requests to weir's own admin endpoints.
type nodeStats struct {
	Node        string                   `json:"node"`
	Time        string                   `json:"time"`
	Requests    int64                    `json:"requests"`
	Connections connectionsObject        `json:"connections"`
	HTTP        map[string]uint64        `json:"http"` // responses by class: from server status zones, or else from upstreams
	Upstreams   map[string]upstreamStats `json:"upstreams"`
}

// upstreamStats sums the counters of all servers of an upstream.
type upstreamStats struct {
	Requests uint64  `json:"requests"`
	Errors   uint64  `json:"5xx"`
	Replies  uint64  `json:"replies"` // responses with a measured latency
	MS       float64 `json:"ms"`      // mean latency; in events, over the last second
}

func localStats(c *call) (int, any, error) {
	a := c.Balancer.Activity()
	f := nodeStats{
		Time: formatTime(time.Now()), Requests: a.Requests - a.AdminRequests, Connections: connectionsObject{Accepted: a.Accepted, Active: a.Active - a.Idle, Idle: a.Idle},
		HTTP: map[string]uint64{}, Upstreams: map[string]upstreamStats{},
	}
	var classes [6]uint64
	for _, z := range a.ServerZones {
		for status, n := range z.Counts().Statuses {
			classes[status/100] += n
		}
	}
	for key, t := range c.Balancer.Totals() {
		f.Upstreams[string(key)] = upstreamStatsOf(t)
		for class, n := range t.Classes {
			if len(a.ServerZones) == 0 {
				classes[class] += n
			}
		}
	}
	for class := 1; class < len(classes); class++ {
		f.HTTP[strconv.Itoa(class)+"xx"] = classes[class]
	}
	return http.StatusOK, f, nil
}

func upstreamStatsOf(t upstream.Totals) upstreamStats {
	f := upstreamStats{Requests: t.Requests, Errors: t.Classes[5], Replies: t.Timed}
	if t.Timed > 0 {
		f.MS = t.Time.Seconds() * 1000 / float64(t.Timed)
	}
	return f
}

// since returns f without the upstreams that were idle since before, and with the mean latency of that interval for the
// others.
func (f *nodeStats) since(before *nodeStats) *nodeStats {
	out := *f
	out.Upstreams = map[string]upstreamStats{}
	for name, u := range f.Upstreams {
		old := before.Upstreams[name]
		if u.Requests == old.Requests && u.Replies == old.Replies {
			continue
		}
		if n := float64(u.Replies) - float64(old.Replies); n > 0 {
			u.MS = max(0, math.Round((u.MS*float64(u.Replies)-old.MS*float64(old.Replies))/n*100)/100)
		} else {
			u.MS = 0
		}
		out.Upstreams[name] = u
	}
	return &out
}

// queryTimeout is how long queryAllNodes waits for the nodes.
const queryTimeout = 500 * time.Millisecond

// queryAllNodes concurrently fetches a node-local endpoint from every live node, and calls f with each successful
// response. The calls to f are serialized.
func queryAllNodes(ctx context.Context, n control.Node, what string, f func(node string, text []byte)) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range n.Members() {
		if !m.Alive {
			continue
		}
		wg.Go(func() {
			resp, err := n.QueryNode(ctx, m.ID, clusterAPIName+"/"+clusterAPIVersion+"/here/"+what)
			if err == nil && resp.Status == http.StatusOK {
				mu.Lock()
				defer mu.Unlock()
				f(cmp.Or(m.Name, control.StandaloneName), resp.Body)
			}
		})
	}
	wg.Wait()
}
