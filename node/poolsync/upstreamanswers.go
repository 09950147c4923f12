package poolsync

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
)

// HasCurrentAnswers reports whether each name and service of an upstream has an answer, and its last lookup has succeeded in full. Only
// then does the lack of an address show that it has left discovery.
func (s *Service) HasCurrentAnswers(key config.UpstreamKey) bool {
	for _, watch := range s.watchesOf(key) {
		if !s.hasCurrentAnswer(watch) {
			return false
		}
	}
	return true
}

func (s *Service) watchesOf(key config.UpstreamKey) (list []*queryWatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q, watch := range s.watches {
		if q.Upstream == key {
			list = append(list, watch)
		}
	}
	return list
}

func (s *Service) hasCurrentAnswer(watch *queryWatch) bool {
	s.mu.Lock()
	result := s.resultOf(watch)
	usesLocalResult := watch.role&roleUseLocalResult != 0
	s.mu.Unlock()
	c := s.coordinator
	if c == nil || usesLocalResult {
		return result.IsResolved() && result.Failure == discovery.NoFailure && !result.AwaitsAnswers()
	}
	_, isCommitted := s.committedRecords(&watch.query)
	primary, _ := c.resolverNodes(watch.hash, c.nodesView())
	failure, _ := c.lookupFailure(primary, watch.hash)
	return isCommitted && failure == discovery.NoFailure
}
