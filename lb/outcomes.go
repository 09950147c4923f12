package lb

import (
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/statuszone"
)

// Outcomes returns the cumulative counts of what this node's clients have experienced. The counters are not read at one
// instant, and the API can reset those of handshakes, so a count may be lower than in an earlier call.
func (b *Balancer) Outcomes() (t outcome.Traffic) {
	for key, counts := range b.Stats(StatsFilter{Kind: stats.Total}) {
		failures := b.stats.Failures(key.Protocol)
		sample := outcome.SampleOf(counts.Requests(), failures.Errors, failures.Rejected)
		sample.Truncated = failures.Truncated
		if key.Protocol == "stream" {
			t[outcome.Sessions] = sample
		} else {
			sample.Malformed = b.httpServer.MalformedRequests.Load()
			t[outcome.Requests] = sample
		}
	}
	done, failed := b.httpServer.TLS.HandshakeCounts()
	failed += b.httpServer.BrokenProxyHeaders.Load()
	missing := min(failed, b.httpServer.TLS.OutcomeCount(statuszone.NoServerCert))
	t[outcome.Handshakes] = outcome.Sample{Served: done, Errors: missing, Rejected: failed - missing}
	t[outcome.Handshakes].Malformed = b.httpServer.TLS.OutcomeCount(statuszone.NotTLS)
	return t
}

// LocationOutcomes returns the outcomes of requests by location. They are counted only on a node with a shared_config block.
func (b *Balancer) LocationOutcomes() outcome.LocationSource { return b.httpServer.LocationOutcomes() }

// InFlight returns the number of HTTP requests, or of proxied stream sessions, that have begun and not ended.
func (b *Balancer) InFlight(kind outcome.TrafficKind) (n int) {
	if kind == outcome.Requests {
		_, _, writing, _ := b.httpServer.ConnCounts()
		return int(writing)
	}
	for key, totals := range b.UpstreamTotals() {
		if protocol, _ := key.Split(); protocol == "stream" {
			n += totals.InFlight
		}
	}
	return n
}

// ListenAddresses returns the listen addresses of the active configuration, in a form that is only for comparison.
func (b *Balancer) ListenAddresses() (list []string) {
	if g := b.currentGen.Load(); g != nil {
		for i := range g.listenSpecs {
			list = append(list, g.listenSpecs[i].Key())
		}
	}
	return list
}
