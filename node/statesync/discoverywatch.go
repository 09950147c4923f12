package statesync

import (
	"errors"
	"maps"
	"slices"
	"sync"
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

// discoveryWatch is a DNS name, or a service of a discovery provider, in the active configuration.
type discoveryWatch struct {
	query       lb.DNSQuery
	hash        uint64 // queryHash of query
	role        lookupRole
	stopLookups func()                // nil if this node does not resolve the name
	localResult discovery.WatchUpdate // this node's latest lookup result; see Syncer.resultOf
	// appliedRecords is what the balancer has, if hasAppliedRecords is set; see Syncer.recordsInUse.
	appliedRecords    []config.Record
	hasAppliedRecords bool
	// localResultNewerThanRaft means that this node's lookup result is newer than the DNS records committed to Raft. It is
	// set by the first successful lookup after the node starts using its own results (roleUseLocalResult). Until then,
	// localResult may hold much older records, retained after a failed lookup.
	localResultNewerThanRaft bool
	// localResultNeededAt is the last time at which there was no leader or no committed answer; see isAwaitingHandover.
	localResultNeededAt time.Time

	lookupRequestedUntil time.Time // see Syncer.requestLookup
	unknownDomainWaitEnd time.Time // see Syncer.beginUnknownDomainWait
	flaps                flapDetector
}

// dnsQueryOf returns the key of a query in the replicated state.
func dnsQueryOf(q lb.DNSQuery) state.DNSQuery {
	return state.DNSQuery{Upstream: q.Upstream, Question: q.Question}
}

// providerOf returns the provider that answers a query.
func (f *Syncer) providerOf(q *lb.DNSQuery) discovery.Provider {
	switch {
	case f.isLocal(q):
		return f.LocalProvider
	case q.Provider != nil:
		return &f.ServiceRegistries
	}
	return f.resolver
}

// CheckProviders returns an error if the files of one of cfg's discovery providers cannot be used.
func (f *Syncer) CheckProviders(cfg *config.Config) error {
	for _, p := range cfg.Providers {
		if err := f.ServiceRegistries.CheckCredentialFiles(p); err != nil {
			return cfg.RedactError(p.Pos.Errorf("discovery provider %q: %v", p.Name, err))
		}
	}
	return nil
}

// committedRecords returns the records of a query in the Raft state.
func (f *Syncer) committedRecords(q *lb.DNSQuery) ([]config.Record, bool) {
	if f.storesEndpoints(q) {
		return f.endpoints.get(dnsQueryOf(*q))
	}
	return f.discoveryCoordinator.committedRecords(dnsQueryOf(*q))
}

// SetDNSWatches replaces the set of DNS names and services that are kept resolved. Those in both the old and the new
// set keep their results.
func (f *Syncer) SetDNSWatches(queries []lb.DNSQuery) {
	f.watchMu.Lock()
	defer f.watchMu.Unlock()
	before := f.replaceWatches(f.setLocalWatches(queries))
	defer func() { // only after the new watches have started, so that they take over the running lookups
		for _, old := range before {
			if old.stopLookups != nil {
				old.stopLookups()
			}
		}
	}()
	f.pruneRemovalStates()
	f.applyLookupRoles()
}

// replaceWatches creates a watch without a role for each query, and returns the previous watches.
func (f *Syncer) replaceWatches(queries []lb.DNSQuery) map[state.DNSQuery]*discoveryWatch {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.discoveryWatches
	f.discoveryWatches = make(map[state.DNSQuery]*discoveryWatch, len(queries))
	for _, q := range queries {
		key := dnsQueryOf(q)
		watch := &discoveryWatch{query: q, hash: queryHash(key), role: roleNone}
		if old := before[key]; old != nil {
			watch.localResultNewerThanRaft = old.localResultNewerThanRaft
			watch.localResultNeededAt = old.localResultNeededAt
			watch.lookupRequestedUntil = old.lookupRequestedUntil
			watch.unknownDomainWaitEnd = old.unknownDomainWaitEnd
			watch.flaps = old.flaps
			watch.appliedRecords = old.appliedRecords
			watch.hasAppliedRecords = old.hasAppliedRecords
			result := f.resultOf(old)
			if old.localResultNewerThanRaft && result.IsResolved() { // with other resolver settings, the lookups start afresh
				f.inheritedRecords[key] = result.Records
			}
		}
		f.discoveryWatches[key] = watch
	}
	maps.DeleteFunc(f.lookupErrors, func(q state.DNSQuery, _ string) bool { return f.discoveryWatches[q] == nil })
	for key, old := range before {
		f.noteReleasedKeys(old, f.discoveryWatches[key])
		if f.discoveryWatches[key] == nil {
			delete(f.inheritedRecords, key)
		}
	}
	return before
}

// updateRoles sets the role of each watch, and returns those whose lookups must begin or end. f.watchMu must be held.
func (f *Syncer) updateRoles() (begin, end []*discoveryWatch) {
	view := f.discoveryCoordinator.view()
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, watch := range f.discoveryWatches {
		role := f.discoveryCoordinator.role(view, key, watch.hash)
		if role&roleUseLocalResult != 0 {
			watch.localResultNeededAt = time.Now()
		} else if f.isAwaitingHandover(watch) {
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

// applyLookupRoles starts and stops lookups according to this node's current role for each name. f.watchMu must be held.
func (f *Syncer) applyLookupRoles() {
	begin, end := f.updateRoles()
	for _, watch := range begin {
		query := watch.query.Query
		query.Stored = f.storedRecords(watch)
		watch.stopLookups = f.providerOf(&watch.query).Watch(query, func(update discovery.WatchUpdate) { f.onLookupUpdate(watch, update) })
	}
	for _, watch := range end {
		watch.stopLookups()
		watch.stopLookups = nil
		f.clearLookupResult(watch)
	}
	for _, watch := range f.discoveryWatches { // f.mu is not needed: the map changes only under watchMu
		f.applyRecords(watch)
	}
}

// isAwaitingHandover reports whether a node should keep using its own lookup result although there is a leader and a
// committed answer. That answer may date from before the election, and switching to it would briefly restore removed
// servers. f.mu must be held.
func (f *Syncer) isAwaitingHandover(watch *discoveryWatch) bool {
	if !watch.localResultNewerThanRaft || time.Since(watch.localResultNeededAt) >= f.discoveryCoordinator.handoverTimeout {
		return false
	}
	committed, _ := f.committedRecords(&watch.query)
	return !sameRecords(committed, f.resultOf(watch).Records)
}

// clearLookupResult drops this node's lookup result for a name that it no longer resolves. If it later resolves the name
// again, the DNS answer in the Raft state will be newer than that result.
func (f *Syncer) clearLookupResult(watch *discoveryWatch) {
	f.mu.Lock()
	defer f.mu.Unlock()
	watch.localResult = discovery.WatchUpdate{}
	delete(f.lookupErrors, dnsQueryOf(watch.query))
}

// activeRecords returns the DNS records that the balancer should use for a name: those committed to Raft, or this
// node's own lookup result if it has roleUseLocalResult. ok reports whether any are known.
func (f *Syncer) activeRecords(watch *discoveryWatch) (records []config.Record, ok bool) {
	result, usable, isNewest := f.checkLocalResult(watch)
	if inherited, ok := f.inheritedRecordsOf(watch); ok {
		return inherited, true
	}
	if !isNewest {
		records, ok = f.committedRecords(&watch.query)
		if ok || !usable {
			return records, ok
		}
	}
	return result.Records, true
}

// checkLocalResult returns this node's lookup result for a name, whether the node may use it, and whether it is newer than
// the committed one.
func (f *Syncer) checkLocalResult(watch *discoveryWatch) (result discovery.WatchUpdate, usable, isNewest bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	result = f.resultOf(watch)
	usable = watch.role&roleUseLocalResult != 0 && result.IsResolved()
	isNewest = usable && (watch.localResultNewerThanRaft || result.Failure != discovery.TotalFailure)
	watch.localResultNewerThanRaft = isNewest
	return result, usable, isNewest
}

// applyRecords passes the current DNS or service discovery records of a watched name to the balancer.
func (f *Syncer) applyRecords(watch *discoveryWatch) {
	f.applyMu.Lock()
	defer f.applyMu.Unlock()
	f.rememberFoundName(watch)
	q := &watch.query
	var err error
	if q.DrainsRemoved && f.endpoints != nil {
		err = f.applyWithRemovedServers(watch)
	} else if records, ok := f.activeRecords(watch); ok {
		err = f.setAnswer(watch, records)
	}
	if err != nil {
		f.log.Logf(errorlog.Alert, 0, "cannot update upstream servers from the lookup result for %s: %v", q.Question, err)
	}
}

// setAnswer passes the records of a watch to the balancer. f.applyMu must be held.
func (f *Syncer) setAnswer(watch *discoveryWatch, records []config.Record) error {
	err := f.Balancer.SetDNSAnswer(watch.query.Upstream, watch.query.Question, records)
	f.mu.Lock()
	defer f.mu.Unlock()
	watch.appliedRecords = records
	watch.hasAppliedRecords = true
	return err
}

// recordsInUse returns the records that the balancer has for a watch, or with which it starts. f.mu must be held.
func (f *Syncer) recordsInUse(watch *discoveryWatch) []config.Record {
	if watch.hasAppliedRecords {
		return watch.appliedRecords
	}
	records, ok := f.inheritedRecords[dnsQueryOf(watch.query)]
	if !ok {
		records, _ = f.committedRecords(&watch.query)
	}
	return records
}

// storedRecords returns config.Query.Stored for the lookups of a watch.
func (f *Syncer) storedRecords(watch *discoveryWatch) []config.Record {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.recordsInUse(watch)
}

// Close stops all DNS and service discovery watches.
func (f *Syncer) Close() { f.SetDNSWatches(nil) }

// onLookupUpdate handles a lookup result and logs changes in its error state.
func (f *Syncer) onLookupUpdate(watch *discoveryWatch, update discovery.WatchUpdate) {
	q := &watch.query
	errText := lookupErrorText(update.Err)
	role, before := f.setLocalResult(watch, update, errText)
	if role&roleUseLocalResult != 0 && update.IsResolved() {
		f.applyRecords(watch)
	}
	f.wakeResultWriters()
	switch {
	case errText == before:
	case errText == "":
		f.log.Logf(errorlog.Notice, 0, "%s resolves again after an earlier failure in upstream %q", q.Question, q.Upstream)
	default:
		f.logLookupError(watch, update)
	}
}

// wakeResultWriters has changed lookup results proposed or stored.
func (f *Syncer) wakeResultWriters() {
	f.discoveryCoordinator.wake()
	if f.endpoints != nil {
		notify(f.endpoints.wakeup)
	}
}

// setLocalResult records a lookup result. It returns the role of the watch and the previous error text.
func (f *Syncer) setLocalResult(watch *discoveryWatch, update discovery.WatchUpdate, errText string) (role lookupRole, oldErrText string) {
	key := dnsQueryOf(watch.query)
	f.mu.Lock()
	defer f.mu.Unlock()
	watch.localResult = update
	if len(update.Search.Skipped) == 0 {
		watch.unknownDomainWaitEnd = time.Time{}
	}
	if update.IsResolved() {
		watch.flaps.observe(update.Records)
	}
	oldErrText = f.lookupErrors[key]
	f.lookupErrors[key] = errText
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

func (f *Syncer) logLookupError(watch *discoveryWatch, update discovery.WatchUpdate) {
	q := &watch.query
	addrs := 0
	records, _ := f.activeRecords(watch)
	if !update.NameNotFound {
		for _, r := range records {
			addrs += len(r.Addrs)
		}
	}
	if e, ok := errors.AsType[*discovery.Error](update.Err); ok && e.Cause != nil {
		f.log.Logf(errorlog.Info, 0, "%v while resolving %s", e.Cause, q.Question.Host)
	}
	f.log.Logf(errorlog.Error, 0, "%s could not be resolved (%v) in upstream %q, addresses known: %d", q.Question, update.Err, q.Upstream, addrs)
}

// FillCommittedDNSAnswers fills a prepared configuration with the DNS and discovery results stored in Raft, and returns the
// queries that have none.
func (f *Syncer) FillCommittedDNSAnswers(p *lb.PreparedConfig) []lb.DNSQuery {
	return slices.DeleteFunc(p.UnansweredDNSQueries(), func(q lb.DNSQuery) bool {
		records, ok := f.initialRecords(&q)
		if ok {
			p.SetDNSAnswer(q.Upstream, q.Question, records)
		}
		return ok
	})
}

// PreResolve fills a prepared configuration with the DNS and service discovery answers stored in Raft, and with those
// that arrive within reloadDNSWaitTimeout. Its lookups continue until stop is called.
func (f *Syncer) PreResolve(p *lb.PreparedConfig) (stop func()) {
	queries := f.FillCommittedDNSAnswers(p)
	var stops []func()
	results := make([]discovery.WatchUpdate, len(queries))
	resolved := make(chan int, len(queries))
	for i, q := range queries {
		var first sync.Once
		stops = append(stops, f.providerOf(&q).Watch(q.Query, func(update discovery.WatchUpdate) {
			first.Do(func() {
				results[i] = update
				resolved <- i
			})
		}))
	}
	stop = func() {
		for _, stop := range stops {
			stop()
		}
	}
	timeout := time.After(reloadDNSWaitTimeout)
	for range queries {
		select {
		case i := <-resolved:
			if f.isUsableResult(&queries[i], results[i]) {
				p.SetDNSAnswer(queries[i].Upstream, queries[i].Question, results[i].Records)
			}
		case <-timeout:
			return stop
		}
	}
	return stop
}

// isUsableResult reports whether the result of a query that has no watch yet may be applied.
func (f *Syncer) isUsableResult(q *lb.DNSQuery, result discovery.WatchUpdate) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return result.IsResolved() && !f.hasSkippedFoundName(&discoveryWatch{query: *q, localResult: result})
}
