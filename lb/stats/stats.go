// Package stats counts what clients received: requests, status classes, bytes and latency for every virtual server,
// location and upstream, and the top clients and paths. It needs no configuration, unlike package statuszone.
//
// A request updates one shard, which in the steady state belongs to its CPU. A shard is a small write-back cache of
// counters in front of the series, so the memory per series does not grow with the number of CPUs. Readers flush the
// shards first.
package stats

import (
	"cmp"
	"hash/maphash"
	"iter"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/internal/worklist"
	"github.com/weir-lb/weir/lb/outcome"
)

// SeriesKind is what a statistics series counts requests for: a server, a location, an upstream or the total.
type SeriesKind string

// The kinds of series.
const (
	Total    SeriesKind = "total"
	Server   SeriesKind = "server"
	Location SeriesKind = "location"
	Upstream SeriesKind = "upstream"
)

// Kinds lists the kinds in their sort order.
var Kinds = [...]SeriesKind{Total, Server, Location, Upstream}

func (k SeriesKind) index() (i int) {
	for i < len(Kinds) && Kinds[i] != k {
		i++
	}
	return i
}

// NoLocation is the Location of requests that matched no location, or ended before one was selected.
const NoLocation = "(none)"

// Key identifies a statistics series, such as that of one server, location or upstream. All its parts come from the
// configuration.
type Key struct {
	Kind     SeriesKind `json:"kind"`
	Protocol string     `json:"protocol"`       // "http" or "stream"
	Name     string     `json:"name,omitempty"` // name of the virtual server or upstream
	Location string     `json:"location,omitempty"`
}

// Compare orders keys by kind, protocol, name and location.
func (k Key) Compare(o Key) int {
	return cmp.Or(cmp.Compare(k.Kind.index(), o.Kind.index()), cmp.Compare(k.Protocol, o.Protocol),
		cmp.Compare(k.Name, o.Name), cmp.Compare(k.Location, o.Location))
}

// Series accumulates the request statistics of one server, location or upstream, or of the total.
type Series struct {
	Key
	collector      *Collector
	parent         *Series // the series that also counts these requests: a location's server, or the total for a server or upstream
	nameHash       uint64
	shardCacheSlot uint16 // the slot that this series uses in each shard's seriesCache
	changedFlag    worklist.Flag

	mu                 sync.Mutex
	counts             *seriesCounts // what the shards have flushed so far; nil until the series has had traffic
	countsAtLastExport packedCounts  // the part of counts that the other process of a binary upgrade already has
}

// countsForUpdate returns s.counts, which it allocates if necessary, and lists s as changed. s.mu must be held.
func (s *Series) countsForUpdate() *seriesCounts {
	s.collector.changed.Add(s, &s.changedFlag)
	if s.counts == nil {
		s.counts = new(seriesCounts)
	}
	return s.counts
}

const (
	maxShards = 32
	// cacheSlotsPerKind is the number of series of each SeriesKind for which a per-CPU shard buffers counts. Kinds do
	// not share slots, so that counting a request for its location never evicts the counts of its server or of the
	// total.
	cacheSlotsPerKind = 64
)

// counterShard holds one CPU's counts that have not been flushed to their series, and its tables of top clients and
// paths.
type counterShard struct {
	mu          sync.Mutex
	seriesCache [len(Kinds) * cacheSlotsPerKind]seriesCacheSlot
	topKTables  topKTables

	httpFailures, streamFailures outcome.Sample
}

type seriesCacheSlot struct {
	series *Series // the series whose counts this cache slot holds; nil if the slot is free
	counters
	latency [NumBuckets]uint8 // the slot is flushed before a bucket overflows
}

func (s *seriesCacheSlot) flush() {
	if to := s.series; to != nil {
		to.mu.Lock()
		defer to.mu.Unlock()
		addCounts(to.countsForUpdate(), &s.counters, s.latency[:])
		*s = seriesCacheSlot{}
	}
}

// countsOf returns this shard's unflushed counts for series s, first flushing any other series that occupies its cache
// slot.
func (h *counterShard) countsOf(s *Series) *seriesCacheSlot {
	slot := &h.seriesCache[s.shardCacheSlot]
	if slot.series != s {
		slot.flush()
		slot.series = s
	}
	return slot
}

// Collector gathers one load balancer's request statistics in per-CPU shards. It is safe for concurrent use.
type Collector struct {
	hashSeed      maphash.Seed
	shardPool     sync.Pool // maps each CPU to a *counterShard; sync.Pool is used only for its per-CPU caching
	shards        [maxShards]atomic.Pointer[counterShard]
	nextShard     atomic.Uint32
	nextCacheSlot [len(Kinds)]atomic.Uint32
	changed       worklist.List[*Series]
	sharedTop     sharedTopTables
}

// NewCollector returns an empty Collector.
func NewCollector() *Collector { return &Collector{hashSeed: maphash.MakeSeed()} }

// NewSeries returns a series whose requests are also counted in parent, which may be nil. For an upstream series, only
// failed attempts are counted in parent.
func (c *Collector) NewSeries(k Key, parent *Series) *Series {
	kind := k.Kind.index()
	return &Series{
		Key: k, collector: c, parent: parent, nameHash: maphash.String(c.hashSeed, k.Name),
		shardCacheSlot: uint16(kind*cacheSlotsPerKind + int(c.nextCacheSlot[kind].Add(1)%cacheSlotsPerKind)),
	}
}

// acquireShard returns a locked counter shard: the current CPU's if it is not busy, otherwise the next one in rotation.
func (c *Collector) acquireShard() *counterShard {
	if h, _ := c.shardPool.Get().(*counterShard); h != nil && h.mu.TryLock() {
		return h
	}
	p := &c.shards[c.nextShard.Add(1)%uint32(min(runtime.GOMAXPROCS(0), maxShards))]
	if p.Load() == nil {
		p.CompareAndSwap(nil, new(counterShard))
	}
	h := p.Load()
	h.mu.Lock()
	return h
}

func (c *Collector) releaseShard(h *counterShard) {
	h.mu.Unlock()
	c.shardPool.Put(h)
}

// eachShard calls f with each shard, locked.
func (c *Collector) eachShard(f func(*counterShard)) {
	for i := range c.shards {
		if h := c.shards[i].Load(); h != nil {
			h.withLock(f)
		}
	}
}

func (h *counterShard) withLock(f func(*counterShard)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f(h)
}

// RequestResult describes a finished request or stream session.
type RequestResult struct {
	Status                   int
	Outcome                  outcome.Kind
	BytesReceived, BytesSent int64
	Latency                  time.Duration // negative if no latency was measured
	EndUnixSec               int64         // Unix time in seconds
	ClientAddr               []byte
	RequestTarget            []byte // the request target, with its query; empty for a stream session
	UpstreamsTried           []*Series
	IsLimited                bool // see Counts.Limited
}

// Record counts a request for s, for its ancestors, and for the upstreams that it tried.
func (s *Series) Record(r *RequestResult) {
	d := increment{class: r.Status / 100, received: uint64(r.BytesReceived), sent: uint64(r.BytesSent)}
	if d.class < 0 || d.class > 5 {
		d.class = 0
	}
	if r.Latency >= 0 {
		d.samples = 1
		d.bucket = BucketOf(r.Latency)
		d.latencyMicros = uint64((r.Latency + time.Microsecond/2) / time.Microsecond)
	}
	h := s.collector.acquireShard()
	defer s.collector.releaseShard(h)
	if r.IsLimited { // before add, which may flush, so that no reader takes the response for a failure
		for to := s; to != nil; to = to.parent {
			h.countsOf(to).limited++
		}
	}
	if r.Outcome != outcome.Served {
		h.recordFailure(s, r)
	}
	for to := s; to != nil; to = to.parent {
		h.add(to, &d)
	}
	for _, to := range r.UpstreamsTried {
		h.add(to, &d)
	}
	h.recordClientAndPath(s, r)
}

// increment is what one request adds to each of its series.
type increment struct {
	class, bucket                 int
	received, sent, latencyMicros uint64
	samples                       uint8 // latency samples: 0 or 1
}

func (h *counterShard) add(s *Series, d *increment) {
	c := h.countsOf(s)
	c.classes[d.class]++
	c.received += d.received
	c.sent += d.sent
	c.latencySumMicros += d.latencyMicros
	inBucket := &c.latency[d.bucket]
	*inBucket += d.samples
	if *inBucket == math.MaxUint8 {
		c.flush()
	}
}

// RecordFailedAttempt counts a failed upstream attempt in s, an upstream's series, and in its ancestors.
func (s *Series) RecordFailedAttempt() {
	h := s.collector.acquireShard()
	defer s.collector.releaseShard(h)
	for to := s; to != nil; to = to.parent {
		h.countsOf(to).failedAttempts++
	}
}

func (c *Collector) flush() {
	c.eachShard(func(h *counterShard) {
		for i := range h.seriesCache {
			h.seriesCache[i].flush()
		}
	})
}

// ReadCounts yields the current counts of each series in list.
func (c *Collector) ReadCounts(list []*Series) iter.Seq2[Key, Counts] {
	return func(yield func(Key, Counts) bool) {
		c.flush()
		for _, s := range list {
			if !yield(s.Key, s.flushedCounts()) {
				return
			}
		}
	}
}

// ActiveSeries returns the series of list that have had traffic.
func (c *Collector) ActiveSeries(list []*Series) (active []*Series) {
	c.flush()
	for _, s := range list {
		if s.hasCounts() {
			active = append(active, s)
		}
	}
	return active
}

func (s *Series) hasCounts() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts != nil
}

// ChangedSeries returns the series whose counts have changed since the last call with reset, in no particular order.
func (c *Collector) ChangedSeries(reset bool) []*Series {
	c.flush()
	if reset {
		return c.changed.Take()
	}
	return c.changed.Items()
}

func (s *Series) flushedCounts() Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts.expand()
}

// Sample holds the counts of the statistics series that its key identifies.
type Sample struct {
	Key       Key           `json:"key" wire:"Key"`
	Counts    CompactCounts `json:"counts" wire:"Counts"`
	Upstreams []string      `json:"upstreams,omitempty" wire:"Upstreams"` // of a virtual server or location, if an RPC asks for them
	Origin    string        `json:"origin,omitempty" wire:"Origin"`       // likewise
}

// Export returns the counts of list for transfer between the old and new process of a binary upgrade: all of them, or
// only those that the receiver does not have yet. The series keep their counts, in case of a rollback.
func (c *Collector) Export(list []*Series, all bool) (samples []Sample) {
	for _, s := range c.ActiveSeries(list) {
		if delta := s.export(all); !delta.IsZero() {
			samples = append(samples, Sample{Key: s.Key, Counts: delta.Compact()})
		}
	}
	return samples
}

// export returns all counts of s, or those since the last export.
func (s *Series) export(all bool) Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := s.counts.expand()
	delta := counts
	if !all {
		delta.Sub(new(s.countsAtLastExport.unpack()))
	}
	if !delta.IsZero() {
		s.countsAtLastExport = packCounts(&counts)
	}
	return delta
}

// Import adds counts received from the other process of a binary upgrade to s, but not to its parent series. If shared
// is true, they are recorded as already known to that process, so an incremental Export does not send them back.
func (s *Series) Import(compact *CompactCounts, shared bool) {
	c := compact.Expand()
	added := counters{
		classes:          c.Classes,
		received:         c.Received,
		sent:             c.Sent,
		failedAttempts:   c.FailedAttempts,
		latencySumMicros: c.LatencySumMicros,
		limited:          c.Limited,
		exceptions:       c.Exceptions,
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	addCounts(s.countsForUpdate(), &added, c.Latency[:])
	if !shared {
		return
	}
	c.Add(new(s.countsAtLastExport.unpack()))
	s.countsAtLastExport = packCounts(c)
}
