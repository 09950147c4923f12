package statesync

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
)

// Without a leader, a node uses its own lookup results, which are newer than the committed ones. In an upgrade it passes them to
// the new process, which uses them until it has results of its own or there is a leader again.

// savedLookupResult is the form in which a lookup result is passed to the new process.
type savedLookupResult struct {
	lookupRequest
	Endpoints []byte `json:"endpoints"` // see encodeEndpoints
}

// SaveLookupResults writes the servers that this node uses, if the cluster has no leader. Otherwise it writes nothing. f may be nil.
func (f *Syncer) SaveLookupResults(w io.Writer) error {
	if f == nil || !f.discoveryCoordinator.view().leaderless {
		return nil
	}
	f.mu.Lock()
	watches := slices.Collect(maps.Values(f.discoveryWatches))
	f.mu.Unlock()
	var list []savedLookupResult
	for _, watch := range watches {
		if records, ok := f.activeRecords(watch); ok {
			q := dnsQueryOf(watch.query)
			list = append(list, savedLookupResult{lookupRequest: lookupRequest{DNSQuery: q, Selector: q.Discovery}, Endpoints: encodeEndpoints(records)})
		}
	}
	return json.NewEncoder(w).Encode(list)
}

// LoadLookupResults loads the output of the old process's SaveLookupResults. It must be called after Attach, and before the first
// configuration starts.
func (f *Syncer) LoadLookupResults(saved []byte) error {
	c := f.discoveryCoordinator
	if c == nil || len(saved) == 0 {
		return nil
	}
	var list []savedLookupResult
	if err := json.Unmarshal(saved, &list); err != nil {
		return fmt.Errorf("decode lookup results: %w", err)
	}
	inherited := map[state.DNSQuery][]config.Record{}
	for _, result := range list {
		records, err := decodeEndpoints(result.Endpoints)
		if err != nil {
			return err
		}
		result.DNSQuery.Discovery = result.Selector
		inherited[result.DNSQuery] = records
	}
	c.mu.Lock()
	c.lastLeaderSeen = time.Now().Add(-c.leaderlessTimeout)
	c.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inheritedRecords = inherited
	return nil
}

// inheritedRecordsOf returns the old process's records for a watch. It drops them once they are superseded by a lookup of this
// process, or by the committed answer.
func (f *Syncer) inheritedRecordsOf(watch *discoveryWatch) ([]config.Record, bool) {
	q := dnsQueryOf(watch.query)
	f.mu.Lock()
	defer f.mu.Unlock()
	if watch.localResultNewerThanRaft || watch.role&roleUseLocalResult == 0 {
		delete(f.inheritedRecords, q)
	}
	records, ok := f.inheritedRecords[q]
	return records, ok
}
