package canary

import (
	"encoding/json"

	"github.com/weir-lb/weir/lb/outcome"
	"github.com/weir-lb/weir/lb/stats"
)

// Sample holds the error count and latency histogram of the stable or the canary upstream of a release. Its JSON form is that of
// EncodedSample; the tags name the same fields in the OpenAPI document.
type Sample struct {
	Errors uint64 `json:"errors"`
	// Truncated counts the responses that the upstream did not complete. Latency includes them, because they are not always errors.
	Truncated uint64 `json:"truncated,omitempty"`
	// Rejected counts the responses that blame the client, such as 404. Latency includes them.
	Rejected uint64 `json:"rejected,omitempty"`
	// Latency has only successful requests, so that an upstream that fails quickly does not look fast.
	Latency stats.Histogram `json:"latency"`
}

// Add adds o to s.
func (s *Sample) Add(o *Sample) {
	s.Errors += o.Errors
	s.Truncated += o.Truncated
	s.Rejected += o.Rejected
	s.Latency.Add(&o.Latency)
}

// Successes returns the number of requests whose latency is known.
func (s *Sample) Successes() uint64 { return s.Latency.Count() }

// Requests returns the number of requests.
func (s *Sample) Requests() uint64 { return s.Errors + s.Successes() }

// Outcomes returns the requests by their outcome.
func (s *Sample) Outcomes() outcome.Sample {
	truncated := min(s.Truncated, s.Successes()) // the counters are not read at one instant
	o := outcome.SampleOf(s.Requests(), s.Errors+truncated, min(s.Rejected, s.Successes()-truncated))
	o.Truncated = truncated
	return o
}

// MarshalJSON encodes s as an EncodedSample.
func (s Sample) MarshalJSON() ([]byte, error) { return json.Marshal(s.encode()) }

// UnmarshalJSON decodes an EncodedSample, or the form that an earlier release has stored.
func (s *Sample) UnmarshalJSON(data []byte) error {
	var stored storedSample
	err := json.Unmarshal(data, &stored)
	*s = stored.migrate()
	return err
}

func (s *Sample) encode() EncodedSample {
	return EncodedSample{Errors: s.Errors, Truncated: s.Truncated, Rejected: s.Rejected, Histogram: s.Latency.Encode()}
}

// EncodedSample is the form in which a Sample is stored and sent to other nodes and processes. Its fields are part of
// those formats (docs/internals/formats.md).
type EncodedSample struct {
	Errors    uint64 `json:"errors,omitempty"`
	Truncated uint64 `json:"truncated,omitempty"`
	Rejected  uint64 `json:"rejected,omitempty"`
	Histogram []byte `json:"histogram,omitempty"`
}

// Decode returns the Sample that e stands for.
func (e *EncodedSample) Decode() Sample {
	s := Sample{Errors: e.Errors, Truncated: e.Truncated, Rejected: e.Rejected}
	s.Latency.Decode(e.Histogram)
	return s
}
