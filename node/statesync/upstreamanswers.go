package statesync

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
)

// HasCurrentAnswers reports whether each name and service of an upstream has an answer, and its last lookup has succeeded in full. Only
// then does the lack of an address show that it has left discovery.
func (f *Syncer) HasCurrentAnswers(key config.UpstreamKey) bool {
	for _, watch := range f.watchesOf(key) {
		if !f.hasCurrentAnswer(watch) {
			return false
		}
	}
	return true
}

func (f *Syncer) watchesOf(key config.UpstreamKey) (list []*discoveryWatch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for q, watch := range f.discoveryWatches {
		if q.Upstream == key {
			list = append(list, watch)
		}
	}
	return list
}

func (f *Syncer) hasCurrentAnswer(watch *discoveryWatch) bool {
	f.mu.Lock()
	result := f.resultOf(watch)
	usesLocalResult := watch.role&roleUseLocalResult != 0
	f.mu.Unlock()
	c := f.discoveryCoordinator
	if c == nil || usesLocalResult {
		return result.IsResolved() && result.Failure == discovery.NoFailure
	}
	_, isCommitted := f.committedRecords(&watch.query)
	primary, _ := c.resolverNodes(watch.hash, c.nodesView())
	failure, _ := c.lookupFailure(primary, watch.hash)
	return isCommitted && failure == discovery.NoFailure
}
