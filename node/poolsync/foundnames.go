package poolsync

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/store"
)

// With "resolver ... search=", a name must not move to a later domain because its own fails. A process that begins to resolve the name
// has to know that domain, so the resolver's found names are stored, and passed on in an upgrade.

const (
	// maxStoredFoundNames keeps the document below store.MaxWriteSize.
	maxStoredFoundNames = 800
	// foundNamesWritePause limits the writes that clients can cause through proxy_pass with variables.
	foundNamesWritePause = 5 * time.Second
	// unknownDomainWait is how long servers of an unknown domain stay while a domain fails. It may be one that always fails, so the
	// later domain's answer is used afterwards, as in the releases that stored no names.
	unknownDomainWait = 15 * time.Second
)

type storedFoundNames struct {
	Names map[discovery.SearchKey]string `json:"names"`
}

var foundNamesDocument = store.Document[storedFoundNames]{Key: "found-names", Version: 1}

// loadFoundNames passes the stored names to the resolver if they have changed.
func (s *Service) loadFoundNames() {
	if s.endpoints.documents.Revision(foundNamesDocument.Key) == s.foundNamesRevision.Load() {
		return
	}
	stored, revision, _ := foundNamesDocument.Read(s.endpoints.documents) // without a readable document, the node relies on its own names
	s.resolver.FoundNames.Load(stored.Names)
	s.foundNamesRevision.Store(revision)
}

// saveFoundNames stores the names that this node has found, until ctx is done.
func (s *Service) saveFoundNames(ctx context.Context) {
	names := &s.resolver.FoundNames
	for ctx.Err() == nil {
		changed := names.Changed()
		unsaved := names.Unsaved()
		if len(unsaved) == 0 {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if s.storeFoundNames(ctx, unsaved) == nil { // otherwise the next round repeats the write
			names.Load(unsaved)
		}
		tick.Sleep(ctx, foundNamesWritePause)
	}
}

func (s *Service) storeFoundNames(ctx context.Context, names map[discovery.SearchKey]string) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := foundNamesDocument.Update(ctx, s.endpoints.documents, func(stored *storedFoundNames) ([]store.Write, error) {
		return nil, stored.add(names)
	})
	return err
}

// add adds names, and drops others if there is no room. It returns store.ErrUnchanged if it has them all.
func (s *storedFoundNames) add(added map[discovery.SearchKey]string) error {
	names := map[discovery.SearchKey]string{}
	for _, source := range []map[discovery.SearchKey]string{added, s.Names} {
		for k, name := range source {
			if names[k] == "" && len(names) < maxStoredFoundNames {
				names[k] = name
			}
		}
	}
	if maps.Equal(names, s.Names) {
		return store.ErrUnchanged
	}
	s.Names = names
	return nil
}

// rememberFoundName records the domain in which this node has found a name, once the servers from there are the ones in use.
func (s *Service) rememberFoundName(watch *queryWatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	result := s.resultOf(watch)
	search := result.Search
	if search.FoundName == "" || len(result.Records) == 0 || result.Failure == discovery.TotalFailure {
		return
	}
	if s.coordinator != nil {
		committed, _ := s.committedRecords(&watch.query)
		mayOverwrite := watch.role&roleProposeResult != 0 || s.resolver.FoundNames.Get(search.Key) == ""
		if !mayOverwrite || !sharesServer(committed, result.Records) {
			return
		}
	}
	s.resolver.FoundNames.Set(search.Key, search.FoundName)
}

// resultOf returns this node's latest lookup result for a watch, with the servers in use for the lookups that have failed. s.mu must be held.
func (s *Service) resultOf(watch *queryWatch) discovery.WatchUpdate {
	if s.hasSkippedFoundName(watch) {
		return discovery.WatchUpdate{Err: watch.localResult.Search.Err, Failure: discovery.TotalFailure}
	}
	if len(watch.localResult.Unanswered) == 0 && watch.localResult.Failure == discovery.NoFailure {
		return watch.localResult
	}
	return watch.localResult.KeepUnanswered(s.recordsInUse(watch))
}

// hasSkippedFoundName reports whether a result is from a later search domain only because the right one has failed. That happens if
// the lookup ran before this node knew the domain. s.mu must be held.
func (s *Service) hasSkippedFoundName(watch *queryWatch) bool {
	q := &watch.query
	result := &watch.localResult
	if len(result.Search.Skipped) == 0 {
		return false
	}
	if name := s.resolver.FoundNames.Get(result.Search.Key); name != "" {
		return slices.Contains(result.Search.Skipped, name)
	}
	// An earlier release has stored the servers, or the list of domains has changed.
	// Only the addresses tell whether the domain is the same.
	known, ok := s.inheritedRecords[dnsQueryOf(*q)]
	if !ok {
		known, _ = s.committedRecords(q)
	}
	if len(known) == 0 || sharesServer(known, result.Records) {
		return false
	}
	s.beginUnknownDomainWait(watch)
	return time.Now().Before(watch.unknownDomainWaitEnd)
}

// beginUnknownDomainWait starts the wait, unless that has been done since a domain began to fail. s.mu must be held.
func (s *Service) beginUnknownDomainWait(watch *queryWatch) {
	if !watch.unknownDomainWaitEnd.IsZero() || s.cluster == nil {
		return
	}
	watch.unknownDomainWaitEnd = time.Now().Add(unknownDomainWait)
	time.AfterFunc(unknownDomainWait, func() {
		defer s.cluster.Tasks().Recover("DNS search")
		if s.cluster.Context().Err() == nil {
			s.ReassignLookupRoles()
			s.wakeResultWriters()
		}
	})
}

// sharesServer reports whether two answers have a server in common.
func sharesServer(a, b []config.Record) bool {
	servers := newServerSet(a)
	for k := range newServerSet(b) {
		if servers.has(k) {
			return true
		}
	}
	return false
}
