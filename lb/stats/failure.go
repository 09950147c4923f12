package stats

// Failure says why a client was not served. Unlike the status class, it tells what only a server can cause from what any
// client can provoke.
type Failure uint8

const (
	// ServerError is a failure of weir or of an upstream server.
	ServerError Failure = iota
	// Rejected is a failure that either side may have caused: a 4xx status, a malformed request, or a connection that was
	// closed before the response was complete.
	Rejected
	numFailures
)

// RecordFailure counts the failure of a request or session of s, which Record counts too.
func (s *Series) RecordFailure(f Failure) {
	h := s.collector.acquireShard()
	defer s.collector.releaseShard(h)
	h.failuresOf(s.Protocol)[f]++
}

// Failures returns the number of failures of all "http" requests or all "stream" sessions of this process, by Failure.
func (c *Collector) Failures(protocol string) (total [numFailures]uint64) {
	c.eachShard(func(h *counterShard) {
		for f, n := range h.failuresOf(protocol) {
			total[f] += n
		}
	})
	return total
}

func (h *counterShard) failuresOf(protocol string) *[numFailures]uint64 {
	if protocol == "stream" {
		return &h.streamFailures
	}
	return &h.httpFailures
}
