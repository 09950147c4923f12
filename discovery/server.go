package discovery

import (
	"slices"
	"sync"
	"time"
)

// unresponsivePenalty is how long a name server that did not respond is queried last.
const unresponsivePenalty = 30 * time.Second

// serverSelector orders name servers round-robin, with recently unresponsive ones last.
type serverSelector struct {
	mu           sync.Mutex
	next         int
	unresponsive map[string]time.Time // time of the last failure; cleared by a response
}

// queryOrder returns the servers in the order in which to query them.
func (s *serverSelector) queryOrder(list []string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := s.next % len(list)
	s.next++
	order := slices.Concat(list[first:], list[:first])
	slices.SortStableFunc(order, func(a, b string) int { return s.rank(a) - s.rank(b) })
	return order
}

// rank returns 1 for a recently unresponsive server, and otherwise 0. s.mu must be held.
func (s *serverSelector) rank(server string) int {
	if at, ok := s.unresponsive[server]; ok && time.Since(at) < unresponsivePenalty {
		return 1
	}
	return 0
}

// recordResult records whether a server responded, with any response code.
func (s *serverSelector) recordResult(server string, responded bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if responded {
		delete(s.unresponsive, server)
	} else {
		s.unresponsive[server] = time.Now()
	}
}
