package httpserver

import (
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stats"
)

// The statistics count a request where it ends, which differs between two configurations. A rollout compares the same clients under
// both, so this file counts a request for the location that its original path matches. locationwatch.go does so after the change.

const numLocationShards = 32

// locationCounter implements outcome.LocationSource.
type locationCounter struct {
	currentGen *atomic.Pointer[site.Generation]
	enabled    atomic.Bool
	watch      atomic.Pointer[locationWatch]
	shards     [numLocationShards]locationShard
}

// locationShard counts the requests of a subset of the connections.
type locationShard struct {
	_      [64]byte // keeps the shards on separate cache lines
	mu     sync.Mutex
	counts [numRequestResults]map[*stats.Series]uint64
}

type requestResult uint8

const (
	resultServed requestResult = iota
	resultSelfRedirect
	resultError
	resultTruncated
	resultRejected
	numRequestResults
)

// times returns the Sample of n requests with result r.
func (r requestResult) times(n uint64) outcome.Sample {
	return [...]outcome.Sample{
		resultServed:       {Served: n},
		resultSelfRedirect: {Served: n, SelfRedirects: n},
		resultError:        {Errors: n},
		resultTruncated:    {Errors: n, Truncated: n},
		resultRejected:     {Rejected: n},
	}[r]
}

// CountByLocation starts or stops the counting for LocationOutcomes.
func (f *Front) CountByLocation(on bool) { f.locations.enabled.Store(on) }

// LocationOutcomes returns the counts by location.
func (f *Front) LocationOutcomes() outcome.LocationSource { return &f.locations }

// Counts implements outcome.LocationSource.
func (c *locationCounter) Counts(reset bool) map[outcome.Location]outcome.Sample {
	total := map[outcome.Location]outcome.Sample{}
	for i := range c.shards {
		c.shards[i].addTo(total, reset)
	}
	return total
}

func (h *locationShard) addTo(total map[outcome.Location]outcome.Sample, reset bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for result, counts := range h.counts {
		for series, n := range counts {
			key := locationOf(series)
			total[key] = total[key].Plus(requestResult(result).times(n))
		}
		if reset {
			clear(counts) // keeps the memory, so that requests do not allocate
		}
	}
}

func (h *locationShard) record(series *stats.Series, result requestResult) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.counts[result] == nil {
		h.counts[result] = map[*stats.Series]uint64{}
	}
	h.counts[result][series]++
}

func locationOf(s *stats.Series) outcome.Location {
	return outcome.Location{Server: s.Name, Name: s.Location}
}

// seriesForPath returns the series of the location that path matches. It sets no captures.
func seriesForPath(srv *site.Server, path []byte) *stats.Series {
	if hit := srv.Locations.Find(path, nil); hit.Found {
		return hit.Value.Stats
	}
	return srv.DefaultLocation.Stats
}

// beginLocationCount is called once the server is selected, before anything rewrites the request.
func (x *exchange) beginLocationCount(isRejected bool) {
	if len(x.r.Path) == 0 || x.r.Explanation != nil {
		return
	}
	x.needsRequestedSeries = true
	x.watchedSeries = nil
	if isRejected {
		x.setRequestedSeries(seriesForPath(x.srv, x.r.Path))
	}
	if w := x.c.front.locations.watch.Load(); w != nil {
		x.watchedSeries = w.findSeries(x)
		if x.watchedSeries != nil {
			w.update(x, x.watchedSeries, countStarted)
		}
	}
}

func (x *exchange) setRequestedSeries(s *stats.Series) {
	x.needsRequestedSeries = false
	x.requestedSeries = s
}

// endLocationCount counts a finished request that has a requestedSeries.
func (x *exchange) endLocationCount(kind outcome.Kind) {
	result := resultRejected
	switch {
	case kind == outcome.Served && x.r.Response.Status >= 300 && redirectsToItself(&x.r):
		result = resultSelfRedirect
	case kind == outcome.Served:
		result = resultServed
	case kind == outcome.Failed:
		result = resultError
	case kind == outcome.Truncated:
		result = resultTruncated
	}
	c := &x.c.front.locations
	c.shards[x.c.Number%numLocationShards].record(x.requestedSeries, result)
	switch w := c.watch.Load(); {
	case w == nil, c.currentGen.Load() == w.previous:
	case !w.covers(x):
		w.update(x, x.requestedSeries, countEarlier)
	case x.watchedSeries != nil:
		w.record(x, result)
	}
}
