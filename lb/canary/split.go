// Package canary is the data plane of canary releases. It assigns each client to the stable or the canary upstream, and
// counts the errors and latency of both. Package node/feature/release decides how much traffic the canary gets.
package canary

import (
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/stats"
)

// Side selects the stable or the canary upstream of a canary release.
type Side uint8

// Values of Side: the stable and the canary upstream.
const (
	Stable Side = iota
	Canary
)

// String returns "stable" or "canary".
func (s Side) String() string { return [...]string{"stable", "canary"}[s] }

// Plan says how the requests for an upstream are split between it and its canary during one step of a canary release.
type Plan struct {
	Upstream, To string // names of the stable upstream (Upstream) and the canary upstream (To)
	ID           string // identifies the release and seeds the client hash, so each release sends different clients to its canary
	Percent      int    // share of the clients that get the canary
	Promoted     bool   // all requests go to the canary upstream, even sticky sessions, and Counters are not updated
}

// Split is the active traffic split of a canary release, with the request counters of both upstreams. It is safe for
// concurrent use.
type Split struct {
	Plan
	seed    uint64
	classes classTable
}

// NewSplit returns a Split whose counters are zero.
func NewSplit(p Plan) *Split {
	s := &Split{Plan: p, seed: fnv1a(fnvOffsetBasis, []byte(p.ID))}
	s.classes.otherWithSession.HasSession = true
	return s
}

const fnvOffsetBasis = 14695981039346656037

func fnv1a(h uint64, data []byte) uint64 {
	for _, b := range data {
		h = (h ^ uint64(b)) * 1099511628211
	}
	return h
}

// SideForClientKey returns whether the client with the given key goes to the stable or the canary upstream. A client on the
// canary stays there as Percent grows. All nodes and versions must compute the same result (docs/internals/formats.md).
func (s *Split) SideForClientKey(key []byte) Side {
	h := fnv1a(s.seed, key)
	// The SplitMix64 finalizer spreads keys that differ in few bits.
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	if int((h^h>>31)%100) < s.Percent {
		return Canary
	}
	return Stable
}

// Samples returns the counts of the stable and the canary upstream, indexed by Side.
func (s *Split) Samples() (both [2]Sample) {
	for _, c := range s.classes.all() {
		both[Stable].Add(new(c.sides[Stable].sample()))
		both[Canary].Add(new(c.sides[Canary].sample()))
	}
	return both
}

// Counters is a Sample that requests update concurrently. A successful one costs one atomic addition.
type Counters struct {
	errors    atomic.Uint64
	truncated atomic.Uint64
	rejected  atomic.Uint64
	latency   [stats.NumBuckets]atomic.Uint64
}

func (c *Counters) sample() Sample {
	s := Sample{Errors: c.errors.Load(), Truncated: c.truncated.Load(), Rejected: c.rejected.Load()}
	for i := range c.latency {
		s.Latency[i] = c.latency[i].Load()
	}
	return s
}

func (c *Counters) encode() EncodedSample {
	s := c.sample()
	return s.encode()
}

func (c *Counters) add(s Sample) {
	c.errors.Add(s.Errors)
	c.truncated.Add(s.Truncated)
	c.rejected.Add(s.Rejected)
	for i, n := range s.Latency {
		c.latency[i].Add(n)
	}
}

// Record counts a request. Unless it has failed, that includes its latency.
func (c *Counters) Record(kind outcome.Kind, latency time.Duration) { c.count(kind, latency, 1) }

// Revise changes the kind of a request that Record has counted.
func (c *Counters) Revise(was, is outcome.Kind, latency time.Duration) {
	if was != is {
		c.count(is, latency, 1)
		c.count(was, latency, -1)
	}
}

func (c *Counters) count(kind outcome.Kind, latency time.Duration, change int) {
	n := uint64(change)
	if kind == outcome.Failed {
		c.errors.Add(n)
	} else {
		c.latency[stats.BucketOf(latency)].Add(n)
	}
	switch kind {
	case outcome.Truncated, outcome.Interrupted:
		c.truncated.Add(n)
	case outcome.Rejected:
		c.rejected.Add(n)
	}
}
