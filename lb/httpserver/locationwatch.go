package httpserver

import (
	"hash/maphash"
	"net/netip"
	"sync"

	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stats"
)

// locationWatch routes each request a second time, by the previous configuration, and counts it for the location that it had there.
// So a location keeps its clients in the counts even if it has been renamed, deleted or shadowed.
type locationWatch struct {
	previous *site.Generation // only its routing tables are used, which outlive its retirement
	seed     maphash.Seed
	shards   [numLocationShards]watchShard
}

// maxClientsPerShard bounds the memory of a watch. Half of it is reserved for clients that fail.
const maxClientsPerShard = 512

type watchShard struct {
	mu        sync.Mutex
	locations map[*stats.Series]outcome.LocationSample
	clients   map[locationClient]outcome.Sample
}

type locationClient struct {
	series   *stats.Series
	addrHash uint64
}

// StartWatch implements outcome.LocationSource.
func (c *locationCounter) StartWatch() {
	w := &locationWatch{previous: c.currentGen.Load(), seed: maphash.MakeSeed()}
	if w.previous == nil {
		return
	}
	for i := range w.shards {
		w.shards[i].locations = map[*stats.Series]outcome.LocationSample{}
		w.shards[i].clients = map[locationClient]outcome.Sample{}
	}
	c.watch.Store(w)
}

// StopWatch implements outcome.LocationSource.
func (c *locationCounter) StopWatch() { c.watch.Store(nil) }

// Watched implements outcome.LocationSource.
func (c *locationCounter) Watched() map[outcome.Location]outcome.LocationSample {
	w := c.watch.Load()
	if w == nil {
		return nil
	}
	locations := map[outcome.Location]outcome.LocationSample{}
	clients := map[locationClient]outcome.Sample{}
	for i := range w.shards {
		w.shards[i].addTo(locations, clients)
	}
	for client, sample := range clients {
		key := locationOf(client.series)
		if l := locations[key]; sample.Failures() > l.WorstClient.Failures() {
			l.WorstClient = sample
			locations[key] = l
		}
	}
	return locations
}

func (h *watchShard) addTo(locations map[outcome.Location]outcome.LocationSample, clients map[locationClient]outcome.Sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for series, sample := range h.locations {
		l := locations[locationOf(series)]
		l.Sample = l.Plus(sample.Sample)
		l.Limited += sample.Limited
		l.Started += sample.Started
		l.Earlier += sample.Earlier
		locations[locationOf(series)] = l
	}
	for client, sample := range h.clients {
		clients[client] = clients[client].Plus(sample)
	}
}

func (w *locationWatch) covers(x *exchange) bool { return x.gen.Number > w.previous.Number }

// isEarlier reports whether x began under a configuration that the watched one has replaced.
func (w *locationWatch) isEarlier(x *exchange) bool {
	return !w.covers(x) && x.c.front.locations.currentGen.Load() != w.previous
}

// findSeries returns the series of the location that the previous configuration selects for x, or nil if x is not watched.
func (w *locationWatch) findSeries(x *exchange) *stats.Series {
	if !w.covers(x) {
		return nil
	}
	address := w.previous.FindAddress(x.c.Listener, (*localAddr)(&x.c.Local))
	if address == nil {
		return nil
	}
	host := x.r.Host
	if len(x.r.Header.Bytes(x.r.HostName)) == 0 { // Host holds the name of the new server
		host = nil
	}
	return seriesForPath(address.Hosts.Find(host, nil), x.r.Path)
}

// update changes the counts of a location in the shard of x.
func (w *locationWatch) update(x *exchange, series *stats.Series, change func(outcome.LocationSample) outcome.LocationSample) {
	h := &w.shards[x.c.Number%numLocationShards]
	h.mu.Lock()
	defer h.mu.Unlock()
	h.locations[series] = change(h.locations[series])
}

func countStarted(s outcome.LocationSample) outcome.LocationSample {
	s.Started++
	return s
}

func countEarlier(s outcome.LocationSample) outcome.LocationSample {
	s.Earlier++
	return s
}

func (w *locationWatch) record(x *exchange, result requestResult) {
	client := locationClient{series: x.watchedSeries, addrHash: maphash.Bytes(w.seed, x.r.ClientAddrText)}
	isLimited := x.r.LimitReqStatus == zone.Rejected || x.r.LimitConnStatus == zone.Rejected
	h := &w.shards[x.c.Number%numLocationShards]
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.locations[client.series]
	l.Sample = l.Plus(result.times(1))
	if isLimited && result == resultError {
		l.Limited++
	}
	h.locations[client.series] = l

	limit := maxClientsPerShard
	if result == resultServed || result == resultSelfRedirect {
		limit /= 2
	}
	if sample, isKnown := h.clients[client]; isKnown || len(h.clients) < limit {
		h.clients[client] = sample.Plus(result.times(1))
	}
}

// localAddr is a connection's address as a net.Addr that needs no allocation.
type localAddr netip.AddrPort

func (a *localAddr) AddrPort() netip.AddrPort { return netip.AddrPort(*a) }
func (a *localAddr) Network() string          { return "ip" }
func (a *localAddr) String() string           { return a.AddrPort().String() }
