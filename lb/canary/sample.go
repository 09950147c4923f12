package canary

import (
	"encoding/json"
	"math/bits"
	"time"

	"github.com/weir-lb/weir/lb/stats"
)

// Sample holds the error count and latency histogram of the stable or the canary upstream of a release. Its JSON form is that of
// CompactSample; the tags name the same fields in the OpenAPI document.
type Sample struct {
	Errors uint64 `json:"errors"`
	// Rejected counts the responses that blame the client, such as 404. Latency includes them.
	Rejected uint64 `json:"rejected,omitempty"`
	// Latency has only successful requests, so that an upstream that fails quickly does not look fast.
	Latency stats.Histogram `json:"latency"`
}

// Add adds o to s.
func (s *Sample) Add(o *Sample) {
	s.Errors += o.Errors
	s.Rejected += o.Rejected
	s.Latency.Add(&o.Latency)
}

// Successes returns the number of requests that did not fail.
func (s *Sample) Successes() uint64 { return s.Latency.Count() }

// Requests returns the number of requests.
func (s *Sample) Requests() uint64 { return s.Errors + s.Successes() }

// CompactSample is the form in which a Sample is stored and sent to other nodes and processes. Its fields are part of
// those formats (docs/internals/formats.md).
type CompactSample struct {
	Errors    uint64                   `json:"errors"`
	Rejected  uint64                   `json:"rejected,omitempty"`
	Latency   [numLegacyBuckets]uint64 `json:"latency"`             // the only buckets that older versions read and write
	Histogram []byte                   `json:"histogram,omitempty"` // the result of stats.Histogram.Encode
}

// numLegacyBuckets covers latencies up to 268 seconds: one bucket below 256 µs, then four for each doubling.
const numLegacyBuckets = 81

func legacyBucketOf(d time.Duration) int {
	micros := uint64(d / time.Microsecond)
	if micros < 256 {
		return 0
	}
	exponent := bits.Len64(micros) - 1
	return min(1+(exponent-8)*4+int(micros>>(exponent-2)&3), numLegacyBuckets-1)
}

// legacyUpperBound returns the exclusive upper bound of bucket i of CompactSample.Latency.
func legacyUpperBound(i int) time.Duration {
	return time.Duration(4+i%4) << (6 + i/4) * time.Microsecond
}

// Compact returns s in the form for storing and sending.
func (s *Sample) Compact() CompactSample {
	c := CompactSample{Errors: s.Errors, Rejected: s.Rejected, Histogram: s.Latency.Encode()}
	for i, n := range s.Latency {
		if n > 0 {
			c.Latency[legacyBucketOf(stats.BucketLatency(i))] += n
		}
	}
	return c
}

// Expand reverses Sample.Compact. The samples of an older version are placed in the middle of their buckets.
func (c *CompactSample) Expand() Sample {
	s := Sample{Errors: c.Errors, Rejected: c.Rejected}
	if s.Latency.Decode(c.Histogram) {
		return s
	}
	var lower time.Duration
	for i, n := range c.Latency {
		upper := legacyUpperBound(i)
		s.Latency.Record((lower+upper)/2, n)
		lower = upper
	}
	return s
}

// MarshalJSON encodes s as a CompactSample.
func (s Sample) MarshalJSON() ([]byte, error) { return json.Marshal(s.Compact()) }

// UnmarshalJSON decodes a CompactSample.
func (s *Sample) UnmarshalJSON(data []byte) error {
	var c CompactSample
	err := json.Unmarshal(data, &c)
	*s = c.Expand()
	return err
}

// EncodedSample is a CompactSample without the buckets for older versions.
type EncodedSample struct {
	Errors    uint64 `json:"errors,omitempty"`
	Rejected  uint64 `json:"rejected,omitempty"`
	Histogram []byte `json:"histogram,omitempty"`
}

// Decode returns the Sample that e stands for.
func (e *EncodedSample) Decode() Sample {
	s := Sample{Errors: e.Errors, Rejected: e.Rejected}
	s.Latency.Decode(e.Histogram)
	return s
}
