package discovery

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
)

// maxConcurrentLookups limits the concurrent queries for the SRV targets of one name.
const maxConcurrentLookups = 16

// initialLookupTimeout limits the first resolution of a name. Some name servers never respond to AAAA queries, and that
// must not hold back the addresses that did arrive.
const initialLookupTimeout = 5 * time.Second

// watchCache caches the DNS answers needed to re-resolve one server name, with an entry for each queried name and
// record type.
type watchCache map[question]*watchCacheEntry

// watchCacheEntry is the last successful answer to a query.
type watchCacheEntry struct {
	answer              dnsAnswer
	refreshAt           time.Time // when to query again
	consecutiveFailures int       // consecutive failures since the last successful answer
	err                 error     // the last failure
	history             answerHistory
}

// entry returns the entry for k, adding an empty one if there is none.
func (c watchCache) entry(k question) *watchCacheEntry {
	if c[k] == nil {
		c[k] = &watchCacheEntry{}
	}
	return c[k]
}

// queriesDueForRefresh returns the DNS queries in wanted that are due for a refresh, those with the fewest failures first. It
// evicts cached A and AAAA answers that are not in wanted.
func (c watchCache) queriesDueForRefresh(wanted []question) []question {
	var list []question
	keep := map[question]bool{}
	for _, k := range wanted {
		if !keep[k] && c.entry(k).isDue() {
			list = append(list, k)
		}
		keep[k] = true
	}
	slices.SortStableFunc(list, func(a, b question) int { return cmp.Compare(c[a].consecutiveFailures, c[b].consecutiveFailures) })
	for k := range c {
		if !keep[k] && k.qtype != dns.TypeSRV {
			delete(c, k)
		}
	}
	return list
}

// isDue reports whether to refresh the entry now. It is true slightly early, so that refreshes are batched.
func (e *watchCacheEntry) isDue() bool { return time.Until(e.refreshAt) < minRefreshInterval/2 }

// expire makes all answers due for a refresh. Failed queries keep their backoff.
func (c watchCache) expire() {
	for _, e := range c {
		if e.err == nil {
			e.refreshAt = time.Time{}
		}
	}
}

// isExpired reports whether all answers are due for a refresh, apart from those of failed queries.
func (c watchCache) isExpired() bool {
	for _, e := range c {
		if e.err == nil && !e.isDue() {
			return false
		}
	}
	return true
}

// untilNextRefresh returns the time until the next entry expires.
func (c watchCache) untilNextRefresh(now time.Time) time.Duration {
	wait := maxRefreshInterval
	for _, e := range c {
		wait = min(wait, e.refreshAt.Sub(now))
	}
	return max(wait, minRefreshInterval)
}

// alignIPv4AndIPv6Expiry makes a name's A and AAAA entries expire together, so that a family without addresses is not queried more
// often than the other.
func (c watchCache) alignIPv4AndIPv6Expiry(name string) {
	a, b := c[question{name, dns.TypeA}], c[question{name, dns.TypeAAAA}]
	switch {
	case a == nil || b == nil || a.err != nil || b.err != nil:
	case a.answer.isEmpty():
		a.refreshAt = b.refreshAt
	case b.answer.isEmpty():
		b.refreshAt = a.refreshAt
	case a.refreshAt.Before(b.refreshAt):
		b.refreshAt = a.refreshAt
	default:
		a.refreshAt = b.refreshAt
	}
}

// update stores the result of a DNS lookup and schedules the next refresh. A failure keeps the previous answer. A
// positive valid overrides the TTL of a non-empty answer.
func (e *watchCacheEntry) update(a dnsAnswer, err error, valid time.Duration) {
	if err != nil {
		e.consecutiveFailures++
		e.err = err
		e.refreshAt = time.Now().Add(retryDelay(e.consecutiveFailures))
		return
	}
	if valid > 0 && !a.isEmpty() {
		a.ttl = valid
	}
	*e = watchCacheEntry{answer: a, refreshAt: time.Now().Add(refreshDelay(a.ttl)), history: e.history}
	e.history.hasAnswer = true
}

func (a *dnsAnswer) isEmpty() bool { return len(a.addrs) == 0 && len(a.srvTargets) == 0 }

// refreshEntry runs one query and stores its result in e.
func (w *watcher) refreshEntry(ctx context.Context, k question, e *watchCacheEntry) {
	if e.err == nil {
		w.progress.addExpected(1)
		defer w.progress.addExpected(-1)
	} else if w.lastUpdate.Failure == PartialFailure { // the answers that do arrive must not grow old behind this query
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, initialLookupTimeout)
		defer cancel()
	}
	if !e.history.hasAnswer && (k.qtype == dns.TypeSRV || w.key.service == "") {
		e.history.numStored = numStoredRecords(w.query.Stored, k.qtype)
	}
	l := w.newLookup()
	l.exchange = func(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
		return w.exchangeWhole(ctx, e, server, q)
	}
	a, err := l.resolve(ctx, k.name, k.qtype)
	e.update(a, err, w.query.Resolver.Valid)
}

// refreshSRV returns the SRV records, after refreshing them if they are due.
func (w *watcher) refreshSRV(ctx context.Context) []config.Record {
	k := question{w.key.host, dns.TypeSRV}
	e := w.cache.entry(k)
	if !e.isDue() {
		return e.answer.srvTargets
	}
	ctx, cancel := context.WithTimeout(ctx, w.query.Timeout)
	defer cancel()
	w.refreshEntry(ctx, k, e)
	if e.err == nil {
		w.cacheAdditionalSection(e)
	}
	return e.answer.srvTargets
}

// cacheAdditionalSection caches the target addresses from the additional section of e's SRV response. They expire together
// with e.
func (w *watcher) cacheAdditionalSection(e *watchCacheEntry) {
	entries := []*watchCacheEntry{e}
	for _, t := range e.answer.srvTargets {
		for _, qtype := range enabledAddrRecordTypes(w.query.Resolver) {
			k := question{t.Target, qtype}
			extra, ok := e.answer.additionalSectionAddrs[k]
			if !ok {
				continue
			}
			w.cache.entry(k).update(extra, nil, w.query.Resolver.Valid)
			entries = append(entries, w.cache[k])
		}
	}
	e.answer.additionalSectionAddrs = nil
	first := slices.MinFunc(entries, func(a, b *watchCacheEntry) int { return a.refreshAt.Compare(b.refreshAt) }).refreshAt
	for _, other := range entries {
		other.refreshAt = first
	}
}

// refreshAddrs resolves the names that are uncached or expired. All queries share one timeout, so that many
// unresponsive SRV targets cannot delay the results of the others. Queries that miss the timeout run in the next
// refresh.
func (w *watcher) refreshAddrs(ctx context.Context, names []string) {
	timeout := w.query.Timeout
	if !w.hasUpdate {
		timeout = min(timeout, initialLookupTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var wanted []question
	for _, name := range names {
		for _, qtype := range enabledAddrRecordTypes(w.query.Resolver) {
			wanted = append(wanted, question{name, qtype})
		}
	}
	sem := make(chan struct{}, maxConcurrentLookups)
	var wg task.Group
	for _, k := range w.cache.queriesDueForRefresh(wanted) {
		e := w.cache[k]
		sem <- struct{}{}
		wg.Go(func() {
			defer func() { <-sem }()
			if ctx.Err() == nil {
				w.refreshEntry(ctx, k, e)
			} else if e.err == nil {
				e.err = &Error{Code: TimedOut} // out of time before this query was sent; it stays due, so the next refresh sends it
			}
		})
	}
	wg.Wait()
	for _, name := range names {
		w.cache.alignIPv4AndIPv6Expiry(name)
	}
}

// buildUpdate computes an Update from the cache. If a lookup failure leaves no records, the previous records are kept.
func (w *watcher) buildUpdate(targets []config.Record) WatchUpdate {
	var errs lookupErrorSummary
	list := []config.Record{{Target: w.name()}}
	if w.key.service != "" {
		list = targets
		if e := w.cache[question{w.key.host, dns.TypeSRV}]; e.err != nil {
			errs.add("", e.err)
		} else if len(targets) == 0 {
			errs.add("", errNotFound)
		}
	}
	var records []config.Record
	var unanswered []AddressQuery
	remaining := maxAddrsPerName
	for _, r := range list {
		name := r.Target
		var err error
		r.Addrs, err = w.cachedAddrs(name)
		r.Addrs = r.Addrs[:min(len(r.Addrs), remaining)]
		if w.key.service == "" {
			r.Target = ""
		}
		remaining -= len(r.Addrs)
		if len(r.Addrs) > 0 {
			records = append(records, r)
		}
		errs.add(r.Target, err)
		for _, qtype := range enabledAddrRecordTypes(w.query.Resolver) {
			if w.cache[question{name, qtype}].err != nil {
				unanswered = append(unanswered, AddressQuery{Target: r.Target, Port: r.Port, IPv6: qtype == dns.TypeAAAA})
			}
		}
	}
	if len(records) > 0 {
		return WatchUpdate{Records: records, Err: errs.err(), Failure: w.classifyFailure(&errs), Unanswered: unanswered}
	}
	// nxdomain=keep applies without previous records too: the subscriber may have servers from another node or process.
	if errs.lookupFailed || w.key.keepRecordsOnNotFound {
		u := WatchUpdate{Records: w.lastUpdate.Records, Err: errs.err(), Failure: TotalFailure, repeatsRecords: true}
		if srv := w.cache[question{w.key.host, dns.TypeSRV}]; srv != nil && srv.err == nil {
			u.Unanswered = unanswered
		}
		return u
	}
	return WatchUpdate{NameNotFound: true, Err: errs.err()}
}

// classifyFailure returns whether the last DNS lookup failed partly, totally or not at all. Call it only if the cache
// still holds records for the name.
func (w *watcher) classifyFailure(errs *lookupErrorSummary) FailureExtent {
	if !errs.lookupFailed {
		return NoFailure
	}
	qtypes := enabledAddrRecordTypes(w.query.Resolver)
	if w.key.service != "" {
		qtypes = []uint16{dns.TypeSRV}
	}
	for _, qtype := range qtypes {
		if e := w.cache[question{w.name(), qtype}]; e.err == nil && !e.answer.isEmpty() {
			return PartialFailure
		}
	}
	return TotalFailure
}

// cachedAddrs returns the cached addresses of a name and the error of its last lookup.
func (w *watcher) cachedAddrs(name string) (addrs []netip.Addr, err error) {
	for _, qtype := range enabledAddrRecordTypes(w.query.Resolver) {
		e := w.cache[question{name, qtype}]
		addrs = append(addrs, e.answer.addrs...)
		if e.err != nil {
			err = e.err
		}
	}
	if len(addrs) == 0 && err == nil {
		err = errNotFound
	}
	return normalizeAddrs(addrs), err
}

// errNotFound means that the name servers report no such name or no addresses. All other errors are failures to get an
// answer.
var errNotFound = &Error{Code: NotFound}

// lookupErrorSummary collects the errors for a name and its SRV targets.
type lookupErrorSummary struct {
	firstErr     error
	numOtherErrs int
	lookupFailed bool // some DNS query failed with an error other than "not found"
}

func (s *lookupErrorSummary) add(target string, err error) {
	if err == nil {
		return
	}
	s.lookupFailed = s.lookupFailed || err != error(errNotFound)
	if s.firstErr != nil {
		s.numOtherErrs++
		return
	}
	s.firstErr = err
	if target != "" {
		s.firstErr = fmt.Errorf("SRV target %s: %w", strings.TrimSuffix(target, "."), err)
	}
}

func (s *lookupErrorSummary) err() error {
	if s.numOtherErrs == 0 {
		return s.firstErr
	}
	return fmt.Errorf("%w, and %d more lookups failed", s.firstErr, s.numOtherErrs)
}
