package poolsync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
)

// reloadDNSWaitTimeout is how long a reload waits for new names to resolve, so that their upstreams do not start empty.
// Startup does not wait, because there is no previous configuration to serve clients meanwhile.
const reloadDNSWaitTimeout = 2 * time.Second

// queryWatch is a DNS name, or a service of a discovery provider, in the active configuration.
type queryWatch struct {
	query       lb.DNSQuery
	hash        uint64 // queryHash of query
	role        lookupRole
	stopLookups func()                // nil if this node does not resolve the name
	localResult discovery.WatchUpdate // this node's latest lookup result; see Service.resultOf
	// appliedRecords is what the balancer has, if hasAppliedRecords is set; see Service.recordsInUse.
	appliedRecords    []config.Record
	hasAppliedRecords bool
	// localResultNewerThanRaft means that this node's lookup result is newer than the DNS records committed to Raft. It is
	// set by the first successful lookup after the node starts using its own results (roleUseLocalResult). Until then,
	// localResult may hold much older records, retained after a failed lookup.
	localResultNewerThanRaft bool
	// localResultNeededAt is the last time at which there was no leader or no committed answer; see isAwaitingHandover.
	localResultNeededAt time.Time

	lookupRequestedUntil time.Time // see Service.requestLookup
	unknownDomainWaitEnd time.Time // see Service.beginUnknownDomainWait
	flaps                flapDetector
}

// dnsQueryOf returns the key of a query in the replicated state.
func dnsQueryOf(q lb.DNSQuery) state.DNSQuery {
	return state.DNSQuery{Upstream: q.Upstream, Question: q.Question}
}

// providerOf returns the provider that answers a query.
func (s *Service) providerOf(q *lb.DNSQuery) discovery.Provider {
	switch {
	case s.isLocal(q):
		return s.localProvider
	case q.Provider != nil:
		return &s.registries
	}
	return s.resolver
}

// CheckProviders returns an error if the files of one of cfg's discovery providers cannot be used.
func (s *Service) CheckProviders(cfg *config.Config) error {
	for _, p := range cfg.Providers {
		if err := s.registries.CheckCredentialFiles(p); err != nil {
			return cfg.RedactError(p.Pos.Errorf("discovery provider %q: %v", p.Name, err))
		}
	}
	return nil
}

// committedRecords returns the records of a query in the Raft state.
func (s *Service) committedRecords(q *lb.DNSQuery) ([]config.Record, bool) {
	if s.storesEndpoints(q) {
		return s.endpoints.get(dnsQueryOf(*q))
	}
	return s.coordinator.committedRecords(dnsQueryOf(*q))
}

// SetDNSWatches replaces the set of DNS names and services that are kept resolved. Those in both the old and the new
// set keep their results.
func (s *Service) SetDNSWatches(queries []lb.DNSQuery) {
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	before := s.replaceWatches(s.setLocalWatches(queries))
	defer func() { // only after the new watches have started, so that they take over the running lookups
		for _, old := range before {
			if old.stopLookups != nil {
				old.stopLookups()
			}
		}
	}()
	s.pruneRemovalStates()
	s.applyLookupRoles()
}

// replaceWatches creates a watch without a role for each query, and returns the previous watches.
func (s *Service) replaceWatches(queries []lb.DNSQuery) map[state.DNSQuery]*queryWatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.watches
	s.watches = make(map[state.DNSQuery]*queryWatch, len(queries))
	for _, q := range queries {
		key := dnsQueryOf(q)
		watch := &queryWatch{query: q, hash: queryHash(key), role: roleNone}
		if old := before[key]; old != nil {
			watch.localResultNewerThanRaft = old.localResultNewerThanRaft
			watch.localResultNeededAt = old.localResultNeededAt
			watch.lookupRequestedUntil = old.lookupRequestedUntil
			watch.unknownDomainWaitEnd = old.unknownDomainWaitEnd
			watch.flaps = old.flaps
			watch.appliedRecords = old.appliedRecords
			watch.hasAppliedRecords = old.hasAppliedRecords
			result := s.resultOf(old)
			if old.localResultNewerThanRaft && result.IsResolved() { // with other resolver settings, the lookups start afresh
				s.inheritedRecords[key] = result.Records
			}
		}
		s.watches[key] = watch
	}
	maps.DeleteFunc(s.lookupErrors, func(q state.DNSQuery, _ string) bool { return s.watches[q] == nil })
	for key, old := range before {
		s.noteReleasedKeys(old, s.watches[key])
		if s.watches[key] == nil {
			delete(s.inheritedRecords, key)
		}
	}
	return before
}

// updateRoles sets the role of each watch, and returns those whose lookups must begin or end. s.watchMu must be held.
func (s *Service) updateRoles() (begin, end []*queryWatch) {
	view := s.coordinator.view()
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, watch := range s.watches {
		role := s.coordinator.role(view, key, watch.hash)
		if role&roleUseLocalResult != 0 {
			watch.localResultNeededAt = time.Now()
		} else if s.isAwaitingHandover(watch) {
			role |= rolePerformLookup | roleUseLocalResult
		}
		if time.Now().Before(watch.lookupRequestedUntil) {
			role |= rolePerformLookup
		}
		if role&rolePerformLookup != 0 && watch.stopLookups == nil {
			begin = append(begin, watch)
		} else if role&rolePerformLookup == 0 && watch.stopLookups != nil {
			end = append(end, watch)
		}
		watch.role = role
	}
	return begin, end
}

// applyLookupRoles starts and stops lookups according to this node's current role for each name. s.watchMu must be held.
func (s *Service) applyLookupRoles() {
	begin, end := s.updateRoles()
	for _, watch := range begin {
		query := watch.query.Query
		query.Stored = s.storedRecords(watch)
		watch.stopLookups = s.providerOf(&watch.query).Watch(query, func(update discovery.WatchUpdate) { s.onLookupUpdate(watch, update) })
	}
	for _, watch := range end {
		watch.stopLookups()
		watch.stopLookups = nil
		s.clearLookupResult(watch)
	}
	for _, watch := range s.watches { // s.mu is not needed: the map changes only under watchMu
		s.applyRecords(watch)
	}
}

// isAwaitingHandover reports whether a node should keep using its own lookup result although there is a leader and a
// committed answer. That answer may date from before the election, and switching to it would briefly restore removed
// servers. s.mu must be held.
func (s *Service) isAwaitingHandover(watch *queryWatch) bool {
	if !watch.localResultNewerThanRaft || time.Since(watch.localResultNeededAt) >= s.coordinator.handoverTimeout {
		return false
	}
	committed, _ := s.committedRecords(&watch.query)
	return !sameRecords(committed, s.resultOf(watch).Records)
}

// clearLookupResult drops this node's lookup result for a name that it no longer resolves. If it later resolves the name
// again, the DNS answer in the Raft state will be newer than that result.
func (s *Service) clearLookupResult(watch *queryWatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	watch.localResult = discovery.WatchUpdate{}
	delete(s.lookupErrors, dnsQueryOf(watch.query))
}

// activeRecords returns the DNS records that the balancer should use for a name: those committed to Raft, or this
// node's own lookup result if it has roleUseLocalResult. ok reports whether any are known.
func (s *Service) activeRecords(watch *queryWatch) (records []config.Record, ok bool) {
	result, usable, isNewest := s.checkLocalResult(watch)
	if inherited, ok := s.inheritedRecordsOf(watch); ok {
		return inherited, true
	}
	if !isNewest {
		records, ok = s.committedRecords(&watch.query)
		if ok || !usable {
			return records, ok
		}
	}
	return result.Records, true
}

// checkLocalResult returns this node's lookup result for a name, whether the node may use it, and whether it is newer than
// the committed one.
func (s *Service) checkLocalResult(watch *queryWatch) (result discovery.WatchUpdate, usable, isNewest bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	result = s.resultOf(watch)
	usable = watch.role&roleUseLocalResult != 0 && result.IsResolved()
	isNewest = usable && (watch.localResultNewerThanRaft || result.Failure != discovery.TotalFailure)
	watch.localResultNewerThanRaft = isNewest
	return result, usable, isNewest
}

// applyRecords passes the current DNS or service discovery records of a watched name to the balancer.
func (s *Service) applyRecords(watch *queryWatch) {
	s.applyMu.Lock()
	defer s.applyMu.Unlock()
	s.rememberFoundName(watch)
	q := &watch.query
	keepsOmitted, err := s.applyPartialAnswer(q)
	if (q.DrainsRemoved || keepsOmitted) && s.endpoints != nil {
		err = errors.Join(err, s.applyWithRemovedServers(watch))
	} else if records, ok := s.activeRecords(watch); ok {
		err = errors.Join(err, s.setAnswer(watch, records))
	}
	if err != nil {
		s.log.Logf(errorlog.Alert, 0, "cannot update upstream servers from the lookup result for %s: %v", q.Question, err)
	}
}

// setAnswer passes the records of a watch to the balancer. s.applyMu must be held.
func (s *Service) setAnswer(watch *queryWatch, records []config.Record) error {
	err := s.balancer.SetDNSAnswer(watch.query.Upstream, watch.query.Question, records)
	s.mu.Lock()
	defer s.mu.Unlock()
	watch.appliedRecords = records
	watch.hasAppliedRecords = true
	return err
}

// recordsInUse returns the records that the balancer has for a watch, or with which it starts. s.mu must be held.
func (s *Service) recordsInUse(watch *queryWatch) []config.Record {
	if watch.hasAppliedRecords {
		return watch.appliedRecords
	}
	records, ok := s.inheritedRecords[dnsQueryOf(watch.query)]
	if !ok {
		records, _ = s.committedRecords(&watch.query)
	}
	return records
}

// storedRecords returns config.Query.Stored for the lookups of a watch.
func (s *Service) storedRecords(watch *queryWatch) []config.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recordsInUse(watch)
}

// onLookupUpdate handles a lookup result and logs changes in its error state.
func (s *Service) onLookupUpdate(watch *queryWatch, update discovery.WatchUpdate) {
	q := &watch.query
	errText := lookupErrorText(update.Err)
	if update.KeepOmitted > 0 && q.IsSticky && !q.DrainsRemoved {
		s.partialAnswers.note(dnsQueryOf(*q), update.KeepOmitted)
		notify(s.removedServersChanged)
	}
	role, before := s.setLocalResult(watch, update, errText)
	if role&roleUseLocalResult != 0 && update.IsResolved() {
		s.applyRecords(watch)
	}
	s.wakeResultWriters()
	switch {
	case errText == before:
	case errText == "":
		s.log.Logf(errorlog.Notice, 0, "%s resolves again after an earlier failure in upstream %q", q.Question, q.Upstream)
	default:
		s.logLookupError(watch, update)
	}
}

// wakeResultWriters has changed lookup results proposed or stored.
func (s *Service) wakeResultWriters() {
	s.coordinator.wake()
	if s.endpoints != nil {
		notify(s.endpoints.wakeup)
	}
}

// setLocalResult records a lookup result. It returns the role of the watch and the previous error text.
func (s *Service) setLocalResult(watch *queryWatch, update discovery.WatchUpdate, errText string) (role lookupRole, oldErrText string) {
	key := dnsQueryOf(watch.query)
	s.mu.Lock()
	defer s.mu.Unlock()
	watch.localResult = update
	if len(update.Search.Skipped) == 0 {
		watch.unknownDomainWaitEnd = time.Time{}
	}
	if update.IsResolved() {
		watch.flaps.observe(s.resultOf(watch).Records)
	}
	oldErrText = s.lookupErrors[key]
	s.lookupErrors[key] = errText
	return watch.role, oldErrText
}

// lookupErrorText returns a stable description of err, or "" for nil. It omits the number of failing targets, which
// changes with every update.
func lookupErrorText(err error) string {
	if e, ok := errors.AsType[*discovery.Error](err); ok {
		return e.Error()
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

func (s *Service) logLookupError(watch *queryWatch, update discovery.WatchUpdate) {
	q := &watch.query
	addrs := 0
	records, _ := s.activeRecords(watch)
	if !update.NameNotFound {
		for _, r := range records {
			addrs += len(r.Addrs)
		}
	}
	if e, ok := errors.AsType[*discovery.Error](update.Err); ok && e.Cause != nil {
		s.log.Logf(errorlog.Info, 0, "%v while resolving %s", e.Cause, q.Question.Host)
	}
	s.log.Logf(errorlog.Error, 0, "%s could not be resolved (%v) in upstream %q, addresses known: %d", q.Question, update.Err, q.Upstream, addrs)
}

// FillCommittedDNSAnswers fills a prepared configuration with the DNS and discovery results stored in Raft, and returns the
// queries that have none.
func (s *Service) FillCommittedDNSAnswers(p *lb.PreparedConfig) []lb.DNSQuery {
	return slices.DeleteFunc(p.UnansweredDNSQueries(), func(q lb.DNSQuery) bool {
		records, ok := s.initialRecords(&q)
		if ok {
			p.SetDNSAnswer(q.Upstream, q.Question, records)
		}
		return ok
	})
}

// PreResolve fills a prepared configuration with the DNS and service discovery answers stored in Raft, and with those
// that arrive within reloadDNSWaitTimeout. Its lookups continue until stop is called.
func (s *Service) PreResolve(p *lb.PreparedConfig) (stop func()) {
	queries := s.FillCommittedDNSAnswers(p)
	var stops []func()
	results := make([]atomic.Pointer[discovery.WatchUpdate], len(queries))
	completed := make(chan struct{}, len(queries))
	for i, q := range queries {
		var first sync.Once
		stops = append(stops, s.providerOf(&q).Watch(q.Query, func(update discovery.WatchUpdate) {
			results[i].Store(&update)
			if !update.AwaitsAnswers() { // the sticky clients of the missing servers would move
				first.Do(func() { completed <- struct{}{} })
			}
		}))
	}
	stop = func() {
		for _, stop := range stops {
			stop()
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), reloadDNSWaitTimeout)
	defer cancel()
	for range queries {
		select {
		case <-completed:
		case <-ctx.Done():
		}
	}
	for i, q := range queries {
		if result := results[i].Load(); result != nil && s.isUsableResult(&q, *result) {
			p.SetDNSAnswer(q.Upstream, q.Question, result.Records)
		}
	}
	return stop
}

// isUsableResult reports whether the result of a query that has no watch yet may be applied.
func (s *Service) isUsableResult(q *lb.DNSQuery, result discovery.WatchUpdate) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return result.IsResolved() && !s.hasSkippedFoundName(&queryWatch{query: *q, localResult: result})
}
