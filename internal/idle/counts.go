package idle

import "slices"

// Counts holds the outcomes of a node's attempts on a server. It is also part of the format between nodes.
type Counts struct {
	Attempts    uint64 `json:"attempts"`
	Errors      uint64 `json:"errors,omitempty"`      // 5xx responses and attempts without a response, or the failed connections of a stream
	Rejected    uint64 `json:"rejected,omitempty"`    // 4xx responses
	Unavailable uint64 `json:"unavailable,omitempty"` // 503 responses, a part of Errors
	// Latencies counts the responses in the buckets of UpstreamUsage.LatencyBoundsMS. It omits empty buckets at the end.
	Latencies    []uint64 `json:"latencies,omitempty"`
	LatencySumMS uint64   `json:"latency_sum_ms,omitempty"`
}

// Plus returns the sum of c and o.
func (c Counts) Plus(o Counts) Counts {
	sum := Counts{
		Attempts:     c.Attempts + o.Attempts,
		Errors:       c.Errors + o.Errors,
		Rejected:     c.Rejected + o.Rejected,
		Unavailable:  c.Unavailable + o.Unavailable,
		Latencies:    make([]uint64, max(len(c.Latencies), len(o.Latencies))),
		LatencySumMS: c.LatencySumMS + o.LatencySumMS,
	}
	copy(sum.Latencies, c.Latencies)
	for i, n := range o.Latencies {
		sum.Latencies[i] += n
	}
	return sum
}

// Since returns the growth of cumulative counts. It returns none if they were reset in between.
func (c Counts) Since(earlier Counts) Counts {
	wasReset := len(c.Latencies) < len(earlier.Latencies)
	subtract := func(n, m uint64) uint64 {
		wasReset = wasReset || n < m
		return n - m
	}
	growth := Counts{
		Attempts:     subtract(c.Attempts, earlier.Attempts),
		Errors:       subtract(c.Errors, earlier.Errors),
		Rejected:     subtract(c.Rejected, earlier.Rejected),
		Unavailable:  subtract(c.Unavailable, earlier.Unavailable),
		Latencies:    slices.Clone(c.Latencies),
		LatencySumMS: subtract(c.LatencySumMS, earlier.LatencySumMS),
	}
	for i := range min(len(c.Latencies), len(earlier.Latencies)) {
		growth.Latencies[i] = subtract(c.Latencies[i], earlier.Latencies[i])
	}
	if wasReset {
		return Counts{}
	}
	return growth
}
