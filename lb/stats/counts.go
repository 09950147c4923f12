package stats

import (
	"math"

	"github.com/weir-lb/weir/lb/outcome"
)

// Counts holds the cumulative request counters of one server, location or upstream, or of the total. It takes 2 KB, so
// anything that keeps many of them uses CompactCounts.
type Counts struct {
	// Classes counts finished requests by the first digit of the status that the client received. Index 0 is for
	// statuses outside 100 to 599.
	Classes        [6]uint64
	Received, Sent uint64 // bytes from and to clients
	// FailedAttempts counts the upstream attempts that failed as max_fails defines it, whether or not a retry
	// succeeded. It is set only for upstreams and totals.
	FailedAttempts   uint64
	LatencySumMicros uint64 // a time.Duration would overflow within weeks on a busy cluster
	Latency          Histogram
	Limited          uint64 // the part of the 5xx responses with which limit_req or limit_conn rejected a request
	Exceptions       Exceptions
}

// Exceptions counts the requests whose outcome differs from what their status class suggests.
type Exceptions struct {
	Truncated      uint64 `json:"truncated,omitempty"`
	GRPCErrors     uint64 `json:"grpc_errors,omitempty"`     // calls that failed without a 5xx status
	GRPCRejections uint64 `json:"grpc_rejections,omitempty"` // calls that were rejected without a 4xx status
	Provoked       uint64 `json:"provoked,omitempty"`        // 5xx responses that any client can provoke
}

// exceptionsOf returns what one request adds to Exceptions.
func exceptionsOf(status int, kind outcome.Kind) (e Exceptions) {
	switch {
	case kind == outcome.Truncated:
		e.Truncated = 1
	case kind == outcome.Failed && status < 500:
		e.GRPCErrors = 1
	case kind == outcome.Rejected && status < 400:
		e.GRPCRejections = 1
	case kind == outcome.Rejected && IsError(status):
		e.Provoked = 1
	}
	return e
}

func (e *Exceptions) combine(o *Exceptions, f func(a, b uint64) uint64) {
	e.Truncated = f(e.Truncated, o.Truncated)
	e.GRPCErrors = f(e.GRPCErrors, o.GRPCErrors)
	e.GRPCRejections = f(e.GRPCRejections, o.GRPCRejections)
	e.Provoked = f(e.Provoked, o.Provoked)
}

// failed returns the number of requests that are outcome.Failed, given that of 5xx responses.
func (e *Exceptions) failed(responses5xx uint64) uint64 {
	return responses5xx - min(responses5xx, e.Provoked) + e.GRPCErrors
}

func add(a, b uint64) uint64 { return a + b }

// IsError reports whether a response status counts as an error in the statistics, that is, whether it is 5xx.
func IsError(status int) bool { return status/100 == 5 }

// Requests returns the number of finished requests.
func (c *Counts) Requests() uint64 { return sum(c.Classes[:]) }

// Errors returns the number of 5xx responses.
func (c *Counts) Errors() uint64 { return c.Classes[5] }

// Sample returns the outcomes of the requests.
func (c *Counts) Sample() outcome.Sample {
	e := &c.Exceptions
	s := outcome.SampleOf(c.Requests(), e.failed(c.Errors())+e.Truncated, c.Classes[4]+e.GRPCRejections+e.Provoked)
	s.Truncated = e.Truncated
	return s
}

// IsZero reports whether nothing has been counted.
func (c *Counts) IsZero() bool { return c.Requests() == 0 && c.FailedAttempts == 0 }

// Add adds o to c.
func (c *Counts) Add(o *Counts) {
	c.combineCounters(o, add)
	c.Latency.Add(&o.Latency)
}

// Sub subtracts o from c. No counter goes below zero.
func (c *Counts) Sub(o *Counts) {
	c.combineCounters(o, func(a, b uint64) uint64 { return a - min(a, b) })
	c.Latency.Sub(&o.Latency)
}

func (c *Counts) combineCounters(o *Counts, f func(a, b uint64) uint64) {
	for i := range c.Classes {
		c.Classes[i] = f(c.Classes[i], o.Classes[i])
	}
	c.Received = f(c.Received, o.Received)
	c.Sent = f(c.Sent, o.Sent)
	c.FailedAttempts = f(c.FailedAttempts, o.FailedAttempts)
	c.Limited = f(c.Limited, o.Limited)
	c.Exceptions.combine(&o.Exceptions, f)
	c.LatencySumMicros = f(c.LatencySumMicros, o.LatencySumMicros)
}

func sum[T uint32 | uint64](list []T) (total uint64) {
	for _, n := range list {
		total += uint64(n)
	}
	return total
}

// counters holds the fields of Counts other than the histogram.
type counters struct {
	classes          [6]uint64
	received, sent   uint64
	failedAttempts   uint64
	latencySumMicros uint64
	limited          uint64
	exceptions       Exceptions
}

// seriesCounts is the form in which a Series keeps its Counts: with only the range of buckets that has been used, which
// is a third of them for latencies from 1 ms to 1 s.
type seriesCounts struct {
	counters
	firstBucket int
	buckets     []uint32
	overflow    *Histogram // what did not fit in buckets, or nil
}

// addCounts adds counters and the buckets of a Histogram to s. It allocates only if the range of buckets grows.
func addCounts[T uint8 | uint64](s *seriesCounts, c *counters, buckets []T) {
	for i, n := range c.classes {
		s.classes[i] += n
	}
	s.received += c.received
	s.sent += c.sent
	s.failedAttempts += c.failedAttempts
	s.limited += c.limited
	s.exceptions.combine(&c.exceptions, add)
	s.latencySumMicros += c.latencySumMicros
	for i, n := range buckets {
		if n > 0 {
			s.addToBucket(i, uint64(n))
		}
	}
}

func (s *seriesCounts) addToBucket(bucket int, n uint64) {
	s.include(bucket)
	n += uint64(s.buckets[bucket-s.firstBucket])
	if n > math.MaxUint32 {
		if s.overflow == nil {
			s.overflow = new(Histogram)
		}
		s.overflow[bucket] += n
		n = 0
	}
	s.buckets[bucket-s.firstBucket] = uint32(n)
}

// bucketsPerAllocation is the step in which the range of a seriesCounts grows.
const bucketsPerAllocation = 16

// include extends the range of buckets so that it contains the given one.
func (s *seriesCounts) include(bucket int) {
	if bucket >= s.firstBucket && bucket < s.firstBucket+len(s.buckets) {
		return
	}
	start := bucket - bucket%bucketsPerAllocation
	if s.buckets == nil {
		s.firstBucket = start
	}
	end := min(max(start+bucketsPerAllocation, s.firstBucket+len(s.buckets)), NumBuckets)
	start = min(start, s.firstBucket)
	buckets := make([]uint32, end-start)
	copy(buckets[s.firstBucket-start:], s.buckets)
	s.firstBucket = start
	s.buckets = buckets
}

func (s *seriesCounts) expand() (c Counts) {
	if s == nil {
		return c
	}
	c.Classes = s.classes
	c.Received = s.received
	c.Sent = s.sent
	c.FailedAttempts = s.failedAttempts
	c.Limited = s.limited
	c.Exceptions = s.exceptions
	c.LatencySumMicros = s.latencySumMicros
	if s.overflow != nil {
		c.Latency = *s.overflow
	}
	for i, n := range s.buckets {
		c.Latency[s.firstBucket+i] += uint64(n)
	}
	return c
}
