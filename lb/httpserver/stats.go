package httpserver

import (
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/wire"
)

// numCounterShards is the number of copies of the request counters, so that CPUs rarely write the same cache line.
const numCounterShards = 64

// requestCounters counts the requests of a subset of the connections.
type requestCounters struct {
	_             [48]byte // pads the struct to a cache line
	active, total atomic.Int64
}

func (c *conn) requestCounters() *requestCounters {
	return &c.front.requestCounters[c.Number%numCounterShards]
}

func (f *Front) countRequests() (active, total int64) {
	for i := range f.requestCounters {
		active += f.requestCounters[i].active.Load()
		total += f.requestCounters[i].total.Load()
	}
	return active, total
}

// ConnCounts returns $connections_active and the related gauges as nginx defines them. Each HTTP/2 and HTTP/3
// request counts as writing.
func (f *Front) ConnCounts() (active, reading, writing, waiting int64) {
	active, _ = f.clients.Count()
	active += f.countConnsAwaitingData()
	reading = f.connsReadingHeader.Load()
	writing, _ = f.countRequests()
	return active, reading, writing, max(active-reading-writing, 0)
}

// TotalConnsAndRequests returns the number of connections accepted and requests read.
func (f *Front) TotalConnsAndRequests() (connections, requests int64) {
	_, connections = f.clients.Count()
	_, requests = f.countRequests()
	return connections, requests
}

// SavedStats holds the client counters that are handed to the new process in an upgrade.
type SavedStats struct {
	Connections, Requests uint64
	TLS                   []uint64
}

// SaveStats returns the client counters.
func (f *Front) SaveStats() SavedStats {
	connections, requests := f.TotalConnsAndRequests()
	return SavedStats{uint64(connections), uint64(requests), f.TLS.Save()}
}

// LoadStats adds the counters that the old process saved during a binary upgrade, so that totals and connection serial
// numbers continue.
func (f *Front) LoadStats(saved SavedStats) {
	f.clients.AdvanceConnCounter(saved.Connections)
	f.requestCounters[0].total.Add(int64(saved.Requests))
	f.TLS.Load(saved.TLS)
}

// markReadingHeader marks x as waiting for the rest of its request header, which stub_status counts as Reading.
func (f *Front) markReadingHeader(x *http1Exchange, now int64) {
	x.partialHeaderSince = now
	f.connsReadingHeader.Add(1)
}

// unmarkReadingHeader stops counting x as Reading in stub_status, if markReadingHeader counted it.
func (f *Front) unmarkReadingHeader(x *http1Exchange) {
	if x.partialHeaderSince != 0 {
		x.partialHeaderSince = 0
		f.connsReadingHeader.Add(-1)
	}
}

// countInStatusZone counts the request as active in its server's status zone.
func (x *exchange) countInStatusZone() {
	if x.srv.StatusZone != nil && x.r.Explanation == nil {
		x.countedInStatusZone = true
		x.srv.StatusZone.BeginRequest(x.c.Number)
	}
}

// updateStatusZones records a finished request in the status zones of its server and location.
func (x *exchange) updateStatusZones() {
	r := &x.r
	done := statuszone.RequestResult{
		Status: r.Response.Status, Responded: r.Response.HeadersSent, BytesReceived: r.BytesReceived(), BytesSent: r.Response.BytesSent,
	}
	if x.countedInStatusZone {
		x.countedInStatusZone = false
		x.srv.StatusZone.EndRequest(x.c.Number, done)
	} else {
		x.srv.StatusZone.RecordRequest(x.c.Number, done)
	}
	x.loc.StatusZone.RecordRequest(x.c.Number, done)
}

// attributeStatsToLocation attributes the request's statistics to the current location, even if error_page or post_action later
// moves it to another.
func (x *exchange) attributeStatsToLocation() {
	if x.statsSeries == nil {
		x.statsSeries = x.loc.Stats
	}
}

// recordStats counts a finished request and passes it to the tracer.
func (x *exchange) recordStats() {
	x.attributeStatsToLocation()
	x.endedAt = wire.Now()
	elapsed := time.Duration(x.endedAt - wire.MonoTime(x.r.Start))
	latency := elapsed
	if x.isTunnel { // a tunnel stays open as long as both ends want, so its duration is not a latency
		latency = -1
	}
	if !x.loc.IsMonitoringEndpoint { // do not count requests to weir's monitoring endpoints; a failed readiness probe is not a client error
		kind := x.r.Outcome()
		if kind != outcome.Served {
			kind = x.recordFailure(kind)
		}
		if x.requestedSeries != nil {
			x.endLocationCount(kind)
		}
		x.r.RecordStats(x.statsSeries, kind, elapsed, latency)
		if rec := x.gen.Recorder; rec != nil {
			rec.Record(&x.r, x.matchingLocation(), elapsed, rec.Template)
		}
	}
	if t := x.gen.Tracer; t != nil {
		t.Ended(&x.r, x.statsSeries, elapsed)
	}
}

// matchingLocation returns the location for which the request is counted, or without one, that which its path matches.
func (x *exchange) matchingLocation() string {
	if x.statsSeries.Location == stats.NoLocation && x.srv.Locations != nil && len(x.r.Path) > 0 {
		if hit := x.srv.Locations.Find(x.r.Path, &x.r); hit.Found {
			return hit.Value.Stats.Location
		}
	}
	return x.statsSeries.Location
}

// recordFailure records a request that was not served, and returns the kind as which it counts.
func (x *exchange) recordFailure(kind outcome.Kind) outcome.Kind {
	x.recordShedding()
	if x.requestMalformed {
		x.c.front.MalformedRequests.Add(1)
		return outcome.Rejected
	}
	// A long stream that began under the previous configuration says nothing about the watched one.
	if w := x.c.front.locations.watch.Load(); w != nil && kind == outcome.Truncated && w.isEarlier(x) {
		return outcome.Abandoned
	}
	return kind
}

// countFailedHandshake counts a TLS or QUIC handshake that failed with err.
func (c *conn) countFailedHandshake(err error) {
	site.CountHandshake(err, nil, c.countTLSHandshake)
	if c.sniServer != nil && site.LacksCertificate(c.sniServer.Conf, err) {
		c.countTLSHandshake(statuszone.NoServerCert)
	}
}

func (c *conn) countTLSHandshake(o statuszone.HandshakeOutcome) {
	c.front.TLS.RecordOutcome(o)
	if c.sniServer != nil && c.sniServer.StatusZone != nil {
		c.sniServer.StatusZone.TLS.RecordOutcome(o)
	}
}
