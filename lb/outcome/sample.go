package outcome

// Sample counts requests, stream sessions or handshakes by their outcome.
type Sample struct {
	Served uint64 `json:"served,omitempty"`
	// Errors are the failures that are the server's fault, such as 5xx responses to well-formed requests.
	Errors uint64 `json:"errors,omitempty"`
	// Truncated is the part of Errors of that Kind.
	Truncated uint64 `json:"truncated,omitempty"`
	// Rejected are the failures that a scanner causes as easily as a wrong configuration, such as 4xx responses, malformed
	// requests and connections that are closed without a response.
	Rejected uint64 `json:"rejected,omitempty"`
	// Malformed is the part of Rejected in which the client did not speak the protocol.
	Malformed uint64 `json:"malformed,omitempty"`
	// SelfRedirects is the part of Served that was redirected to the requested URL. It is counted only by location.
	SelfRedirects uint64 `json:"-"`
}

// SampleOf returns the Sample in which all of total that did not fail were served.
func SampleOf(total, errors, rejected uint64) Sample {
	return Sample{Served: subtract(total, errors+rejected), Errors: errors, Rejected: rejected}
}

// Times returns the Sample of n clients whose requests were of kind k. One that gave up was not served, whatever the cause.
func (k Kind) Times(n uint64) Sample {
	switch k {
	case Served:
		return Sample{Served: n}
	case Failed:
		return Sample{Errors: n}
	case Truncated:
		return Sample{Errors: n, Truncated: n}
	}
	return Sample{Rejected: n}
}

// Total returns the number of all outcomes.
func (s Sample) Total() uint64 { return s.Served + s.Errors + s.Rejected }

// ErrorRate returns the share of Errors.
func (s Sample) ErrorRate() Proportion { return Proportion{Hits: s.Errors, Trials: s.Total()} }

// TruncationRate returns the share of Truncated.
func (s Sample) TruncationRate() Proportion { return Proportion{Hits: s.Truncated, Trials: s.Total()} }

// RejectionRate returns the share of Rejected.
func (s Sample) RejectionRate() Proportion { return Proportion{Hits: s.Rejected, Trials: s.Total()} }

// Plus returns the sum of s and o.
func (s Sample) Plus(o Sample) Sample {
	return Sample{
		Served:    s.Served + o.Served,
		Errors:    s.Errors + o.Errors,
		Truncated: s.Truncated + o.Truncated,
		Rejected:  s.Rejected + o.Rejected,
		Malformed: s.Malformed + o.Malformed,

		SelfRedirects: s.SelfRedirects + o.SelfRedirects,
	}
}

// WithoutMalformed returns s without the clients that did not speak the protocol.
func (s Sample) WithoutMalformed() Sample {
	s.Rejected = subtract(s.Rejected, s.Malformed)
	s.Malformed = 0
	return s
}

// ExcusingTruncations returns s with the truncated responses as served, for a judge that has nothing to compare them with.
func (s Sample) ExcusingTruncations() Sample {
	truncated := min(s.Truncated, s.Errors)
	s.Served += truncated
	s.Errors -= truncated
	s.Truncated = 0
	return s
}

// Since returns the growth of cumulative counts. A count that has decreased yields 0.
func (s Sample) Since(earlier Sample) Sample {
	return Sample{
		Served:    subtract(s.Served, earlier.Served),
		Errors:    subtract(s.Errors, earlier.Errors),
		Truncated: subtract(s.Truncated, earlier.Truncated),
		Rejected:  subtract(s.Rejected, earlier.Rejected),
		Malformed: subtract(s.Malformed, earlier.Malformed),

		SelfRedirects: subtract(s.SelfRedirects, earlier.SelfRedirects),
	}
}

func subtract(a, b uint64) uint64 { return a - min(a, b) }

// TrafficKind is what a Sample counts.
type TrafficKind uint8

// The kinds of traffic. Their numbers are part of an RPC format (docs/internals/formats.md).
const (
	Requests   TrafficKind = iota // HTTP requests
	Sessions                      // TCP and UDP sessions
	Handshakes                    // TLS and QUIC handshakes, and the PROXY headers that could not be read
	numTrafficKinds
)

// Traffic holds a node's Sample of each TrafficKind.
type Traffic [numTrafficKinds]Sample
