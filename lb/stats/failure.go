package stats

import "github.com/weir-lb/weir/lb/outcome"

// recordFailure counts a request or session of s that was not served.
func (h *counterShard) recordFailure(s *Series, r *RequestResult) {
	failures := h.failuresOf(s.Protocol)
	*failures = failures.Plus(r.Outcome.Times(1))
	e := exceptionsOf(r.Status, r.Outcome)
	if e == (Exceptions{}) || s.Protocol == "stream" { // a failed handshake has status 500 whoever has caused it
		return
	}
	for to := s; to != nil; to = to.parent {
		h.countsOf(to).exceptions.combine(&e, add)
	}
	for _, to := range r.UpstreamsTried {
		h.countsOf(to).exceptions.combine(&e, add)
	}
}

// Failures returns the "http" requests or the "stream" sessions of this process that were not served.
func (c *Collector) Failures(protocol string) (total outcome.Sample) {
	c.eachShard(func(h *counterShard) { total = total.Plus(*h.failuresOf(protocol)) })
	return total
}

func (h *counterShard) failuresOf(protocol string) *outcome.Sample {
	if protocol == "stream" {
		return &h.streamFailures
	}
	return &h.httpFailures
}
