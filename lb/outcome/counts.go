package outcome

import (
	"encoding/json"
	"time"
)

// SlowBounds holds the times by which Counts classifies slow attempts.
var SlowBounds = [...]time.Duration{100 * time.Millisecond, 250 * time.Millisecond, time.Second, 2500 * time.Millisecond, 10 * time.Second}

// Counts counts the attempts at a server. It is part of the API, and of the formats between nodes and between processes
// (docs/internals/formats.md).
type Counts struct {
	Attempts  uint64 `json:"attempts"`
	Errors    uint64 `json:"errors,omitempty"` // Failed, Truncated and Interrupted
	Rejected  uint64 `json:"rejected,omitempty"`
	Abandoned uint64 `json:"abandoned,omitempty"`

	Truncated   uint64 `json:"truncated,omitempty"`   // the part of Errors that is Truncated or Interrupted
	Short       uint64 `json:"short,omitempty"`       // the part of Truncated that had a declared length
	GRPCErrors  uint64 `json:"grpc_errors,omitempty"` // the part of Errors that only a gRPC status shows
	Unavailable uint64 `json:"unavailable,omitempty"` // the part of Errors with status 503
	// Failures are the attempts that count toward max_fails, and the requests that were dropped on a keepalive connection.
	Failures uint64 `json:"failures,omitempty"`

	// Slow counts the attempts that waited longer than each of SlowBounds for a response header.
	Slow [len(SlowBounds)]uint64 `json:"slow,omitzero"`
	// Latencies holds the times until the end of the responses.
	Latencies  Histogram    `json:"latencies,omitzero"`
	LatencySum milliseconds `json:"latency_sum_ms,omitempty"`
}

// milliseconds is a time.Duration whose JSON form is whole milliseconds.
type milliseconds time.Duration

func (m milliseconds) MarshalJSON() ([]byte, error) {
	return json.Marshal(time.Duration(m).Milliseconds())
}

func (m *milliseconds) UnmarshalJSON(data []byte) error {
	var n int64
	err := json.Unmarshal(data, &n)
	*m = milliseconds(time.Duration(n) * time.Millisecond)
	return err
}

// Record counts an attempt.
func (c *Counts) Record(kind Kind) {
	c.Attempts++
	c.Revise(kind)
}

// Revise changes the kind of an attempt that was counted as Served. A stream session may last for any time, so it counts from its start.
func (c *Counts) Revise(kind Kind) {
	switch kind {
	case Served:
	case Rejected:
		c.Rejected++
	case Failed:
		c.Errors++
	case Truncated, Interrupted:
		c.Errors++
		c.Truncated++
	case Abandoned:
		c.Abandoned++
	}
}

// RecordWait counts the time for which an attempt has waited for the response header.
func (c *Counts) RecordWait(d time.Duration) {
	for i := 0; i < len(SlowBounds) && d > SlowBounds[i]; i++ {
		c.Slow[i]++
	}
}

// RecordLatency counts the time until the end of a response.
func (c *Counts) RecordLatency(d time.Duration) {
	c.Latencies[latencyBucket(d)]++
	c.LatencySum += milliseconds(d)
}

// TotalLatency returns the sum of the times in Latencies.
func (c *Counts) TotalLatency() time.Duration { return time.Duration(c.LatencySum) }

// SetLatencies replaces the response times.
func (c *Counts) SetLatencies(h Histogram, total time.Duration) {
	c.Latencies = h
	c.LatencySum = milliseconds(total)
}

// Share returns hits as a share of the attempts. The failure of a stream session may be counted in a later period than its attempt.
func (c *Counts) Share(hits uint64) Proportion {
	return Proportion{Hits: min(hits, c.Attempts), Trials: c.Attempts}
}

// ErrorRate returns the share of Errors.
func (c *Counts) ErrorRate() Proportion { return c.Share(c.Errors) }

// Plus returns the sum of c and o.
func (c Counts) Plus(o Counts) Counts {
	c.combine(&o, func(n, m uint64) uint64 { return n + m })
	return c
}

// Since returns the growth of cumulative counts, or c without a part of it. It returns none if the counts were reset in between.
func (c Counts) Since(earlier Counts) Counts {
	wasReset := false
	c.combine(&earlier, func(n, m uint64) uint64 {
		wasReset = wasReset || n < m
		return n - m
	})
	if wasReset {
		return Counts{}
	}
	return c
}

// combine replaces each counter of c with the result of f for it and the same counter of o.
func (c *Counts) combine(o *Counts, f func(n, m uint64) uint64) {
	c.Attempts = f(c.Attempts, o.Attempts)
	c.Errors = f(c.Errors, o.Errors)
	c.Rejected = f(c.Rejected, o.Rejected)
	c.Abandoned = f(c.Abandoned, o.Abandoned)
	c.Truncated = f(c.Truncated, o.Truncated)
	c.Short = f(c.Short, o.Short)
	c.GRPCErrors = f(c.GRPCErrors, o.GRPCErrors)
	c.Unavailable = f(c.Unavailable, o.Unavailable)
	c.Failures = f(c.Failures, o.Failures)
	for i := range c.Slow {
		c.Slow[i] = f(c.Slow[i], o.Slow[i])
	}
	for i := range c.Latencies {
		c.Latencies[i] = f(c.Latencies[i], o.Latencies[i])
	}
	c.LatencySum = milliseconds(f(uint64(c.LatencySum), uint64(o.LatencySum)))
}
