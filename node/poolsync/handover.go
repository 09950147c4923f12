package poolsync

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
)

// A node uses its own lookup results if it is standalone, if no answer is committed, or if there is no leader. In an upgrade it passes
// them to the new process, which uses them until it has results of its own or may use committed ones. A reload passes them
// to the new watches in the same way.

// savedLookups is what the old process passes to the new one.
type savedLookups struct {
	Leaderless bool                  `json:"leaderless"` // see coordinator.isLeaderless
	Results    []savedLookupResult   `json:"results"`
	Removed    []savedRemovedServers `json:"removed,omitempty"` // one for each query that keeps removed servers
	Partial    partialAnswerSet      `json:"partial_answers,omitempty"`

	FoundNames map[discovery.SearchKey]string `json:"found_names,omitempty"`
}

type savedRemovedServers struct {
	lookupRequest
	Servers []upstream.RemovedServer `json:"servers"`
}

type savedLookupResult struct {
	lookupRequest
	Endpoints []byte `json:"endpoints"` // see encodeEndpoints
}

// SaveLookupResults writes the servers of the names for which this node uses its own lookups. s may be nil.
func (s *Service) SaveLookupResults(w io.Writer) error {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	watches := slices.Collect(maps.Values(s.watches))
	watches = slices.DeleteFunc(watches, func(watch *queryWatch) bool { return watch.role&roleUseLocalResult == 0 })
	s.mu.Unlock()
	saved := savedLookups{Leaderless: s.coordinator.view().leaderless, FoundNames: s.resolver.FoundNames.All()}
	saved.Partial = s.partialAnswers.clone()
	for _, watch := range watches {
		if records, ok := s.activeRecords(watch); ok {
			q := dnsQueryOf(watch.query)
			request := lookupRequest{DNSQuery: q, Selector: q.Discovery}
			saved.Results = append(saved.Results, savedLookupResult{lookupRequest: request, Endpoints: encodeEndpoints(records)})
		}
	}
	for _, q := range s.balancer.DNSQueries() {
		if q.DrainsRemoved || s.partialAnswers.keepTime(dnsQueryOf(q)) > 0 {
			saved.Removed = append(saved.Removed, savedRemovedServers{
				lookupRequest: lookupRequest{DNSQuery: dnsQueryOf(q), Selector: q.Discovery},
				Servers:       s.balancer.RemovedServers(q.Upstream, q.Question),
			})
		}
	}
	return json.NewEncoder(w).Encode(saved)
}

// LoadLookupResults loads the output of the old process's SaveLookupResults. It must be called after Attach, and before the first
// configuration starts.
func (s *Service) LoadLookupResults(text []byte) error {
	if len(text) == 0 {
		return nil
	}
	var saved savedLookups
	if err := json.Unmarshal(text, &saved); err != nil {
		return fmt.Errorf("decode lookup results: %w", err)
	}
	for k, name := range saved.FoundNames {
		s.resolver.FoundNames.Set(k, name)
	}
	s.partialAnswers.add(saved.Partial)
	inherited := map[state.DNSQuery][]config.Record{}
	for _, result := range saved.Results {
		records, err := decodeEndpoints(result.Endpoints)
		if err != nil {
			return err
		}
		result.DNSQuery.Discovery = result.Selector
		inherited[result.DNSQuery] = records
	}
	if c := s.coordinator; c != nil && saved.Leaderless {
		c.mu.Lock()
		c.lastLeaderSeen = time.Now().Add(-c.leaderlessTimeout)
		c.mu.Unlock()
	}
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.inheritedRemovedServers = map[state.DNSQuery][]upstream.RemovedServer{}
	for _, removed := range saved.Removed {
		removed.DNSQuery.Discovery = removed.Selector
		s.inheritedRemovedServers[removed.DNSQuery] = removed.Servers
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inheritedRecords = inherited
	return nil
}

// inheritedRecordsOf returns the old process's records for a watch. It drops them once they are superseded by a lookup of this
// process, or by the committed answer.
func (s *Service) inheritedRecordsOf(watch *queryWatch) ([]config.Record, bool) {
	q := dnsQueryOf(watch.query)
	s.mu.Lock()
	defer s.mu.Unlock()
	if watch.localResultNewerThanRaft || watch.role&roleUseLocalResult == 0 {
		delete(s.inheritedRecords, q)
	}
	records, ok := s.inheritedRecords[q]
	return records, ok
}

// initialRecords returns the records with which an upstream starts. Those of the old process come first, so that drain_removed
// notices the servers that the first lookup of this process lacks.
func (s *Service) initialRecords(q *lb.DNSQuery) ([]config.Record, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if records, ok := s.inheritedRecords[dnsQueryOf(*q)]; ok {
		return records, true
	}
	return s.committedRecords(q)
}
