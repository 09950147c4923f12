package api

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/stickymiss"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// upstreamSample is what the metrics need of every upstream, even of one without traffic.
type upstreamSample struct {
	key         config.UpstreamKey
	states      []upstream.PeerState // sorted by address; peers that share one have the healthiest of their states
	queued      int
	isSticky    bool
	hasCounters bool // see maxListedWithoutTraffic
}

// serverSample is the peers of an upstream that share an address, with their counters summed.
type serverSample struct {
	upstream string
	*upstream.PeerStatus
}

// writeUpstreamServerMetrics writes the metrics of upstream servers and queues.
func writeUpstreamServerMetrics(w *metricsWriter, b *lb.Balancer) {
	upstreams := upstreamSamples(b)
	w.beginFamily(upstreamQueuedRequests, gaugeType)
	for _, u := range upstreams {
		hasServerUp := slices.ContainsFunc(u.states, func(p upstream.PeerState) bool { return p.State == upstream.StateUp })
		if u.hasCounters || !hasServerUp { // the example alert finds an upstream without servers by this gauge
			w.sample(uint64(u.queued), string(u.key))
		}
	}
	writeStickyMissMetrics(w, b, upstreams)
	w.beginFamily(serverStateMetric, gaugeType)
	for _, u := range upstreams {
		for _, p := range u.states {
			w.sample(1, p.Addr, p.State.String(), string(u.key))
		}
	}
	w.beginFamily(serverHealthChecksTotal, counterType)
	var servers []serverSample
	for _, u := range upstreams {
		u.writeChecks(w, b.HealthCheckStatus(u.key))
		if !u.hasCounters {
			continue
		}
		for _, status := range b.Upstreams(u.key) {
			servers = append(servers, serverSamples(string(u.key), status.Pool.Peers)...)
		}
	}
	writeServerTraffic(w, servers)
}

func upstreamSamples(b *lb.Balancer) []upstreamSample {
	configs := b.UpstreamConfigs()
	list := make([]upstreamSample, 0, len(configs))
	for _, conf := range configs {
		u := b.Upstream(conf.Key())
		if u == nil { // a reload has just removed it
			continue
		}
		pool := u.Pool()
		states := pool.PeerStates(wire.Now())
		slices.SortFunc(states, func(a, b upstream.PeerState) int {
			return cmp.Or(cmp.Compare(a.Addr, b.Addr), cmp.Compare(a.State, b.State))
		})
		list = append(list, upstreamSample{
			key:         conf.Key(),
			states:      slices.CompactFunc(states, func(a, b upstream.PeerState) bool { return a.Addr == b.Addr }),
			queued:      pool.QueueLen(),
			isSticky:    pool.IsSticky(),
			hasCounters: len(configs) <= maxListedWithoutTraffic || pool.WasUsed(),
		})
	}
	return list
}

// writeChecks writes the health checks of u, summed by address.
func (u *upstreamSample) writeChecks(w *metricsWriter, peers []health.PeerStatus) {
	slices.SortFunc(peers, func(a, b health.PeerStatus) int { return cmp.Compare(a.Peer.Addr, b.Peer.Addr) })
	var sum health.CheckCounts
	for i, p := range peers {
		sum.Checks += p.Counts.Checks
		sum.Fails += p.Counts.Fails
		if i+1 < len(peers) && peers[i+1].Peer.Addr == p.Peer.Addr {
			continue
		}
		if u.hasCounters || sum.Fails > 0 {
			w.sample(sum.Fails, "failed", p.Peer.Addr, string(u.key))
			w.sample(sum.Checks-sum.Fails, "passed", p.Peer.Addr, string(u.key))
		}
		sum = health.CheckCounts{}
	}
}

// serverSamples returns the servers of an upstream, sorted by address. It modifies peers.
func serverSamples(name string, peers []upstream.PeerStatus) (list []serverSample) {
	slices.SortFunc(peers, func(a, b upstream.PeerStatus) int { return cmp.Compare(a.Addr, b.Addr) })
	for i := range peers {
		if i > 0 && peers[i].Addr == peers[i-1].Addr {
			list[len(list)-1].add(&peers[i])
		} else {
			list = append(list, serverSample{name, &peers[i]})
		}
	}
	return list
}

func (s *serverSample) add(p *upstream.PeerStatus) {
	s.Requests += p.Requests
	s.ActiveRequests += p.ActiveRequests
	s.Fails += p.Fails
	s.TimesDisabled += p.TimesDisabled
	s.Outcomes = s.Outcomes.Plus(p.Outcomes)
	for status, n := range p.Responses {
		s.Responses[status] += n
	}
}

func writeServerTraffic(w *metricsWriter, servers []serverSample) {
	write := func(m metricSpec, typeName string, value func(serverSample) uint64) {
		w.beginFamily(m, typeName)
		for _, s := range servers {
			w.sample(value(s), s.Addr, s.upstream)
		}
	}
	write(serverActiveRequests, gaugeType, func(s serverSample) uint64 { return uint64(s.ActiveRequests) })
	write(serverRequestsTotal, counterType, func(s serverSample) uint64 { return s.Requests })
	write(serverFailsTotal, counterType, func(s serverSample) uint64 { return s.Fails })
	write(serverErrorsTotal, counterType, func(s serverSample) uint64 { return s.Outcomes.Errors })
	write(serverUnavailableTotal, counterType, func(s serverSample) uint64 { return s.TimesDisabled })
	w.beginFamily(serverResponsesTotal, counterType)
	for _, s := range servers {
		for _, status := range slices.Sorted(maps.Keys(s.Responses)) {
			if status != 0 {
				w.sample(s.Responses[status], strconv.Itoa(status), s.Addr, s.upstream)
			}
		}
	}
	w.beginFamily(serverResponseSeconds, histogramType)
	bounds := formatBounds(outcome.LatencyBounds[:])
	for _, s := range servers {
		w.histogram(bounds, s.Outcomes.Latencies[:], s.Outcomes.TotalLatency().Seconds(), s.Addr, s.upstream)
	}
}

// writeStickyMissMetrics lists every cause, so that increase() sees the first miss.
func writeStickyMissMetrics(w *metricsWriter, b *lb.Balancer, upstreams []upstreamSample) {
	w.beginFamily(upstreamStickyMisses, counterType)
	for _, u := range upstreams {
		if !u.isSticky || !u.hasCounters {
			continue
		}
		var requests [stickymiss.NumCauses]uint64
		for _, count := range b.StickyMisses(u.key) {
			requests[count.Cause] = count.Requests
		}
		for cause := range stickymiss.NumCauses {
			w.sample(requests[cause], cause.String(), string(u.key))
		}
	}
}
