package discovery

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

// maxConcurrentLookups limits the concurrent queries for the SRV targets of one name.
const maxConcurrentLookups = 16

// initialLookupTimeout limits the first resolution of a name. Some name servers never respond to AAAA queries, and that
// must not hold back the addresses that did arrive.
const initialLookupTimeout = 5 * time.Second

// cache holds an entry for each name and type that a watched name depends on.
type cache map[question]*cacheEntry

// cacheEntry is the last successful answer to a query.
type cacheEntry struct {
	answer   answer
	expires  time.Time // when to query again
	failures int       // consecutive failures since the answer
	err      error     // the last failure
}

// dueQueries returns the wanted queries that need a refresh, those with the fewest failures first. It evicts address
// entries that are no longer wanted.
func (c cache) dueQueries(wanted []question) []question {
	var list []question
	keep := map[question]bool{}
	for _, k := range wanted {
		if c[k] == nil {
			c[k] = &cacheEntry{}
		}
		if !keep[k] && c[k].isDue() {
			list = append(list, k)
		}
		keep[k] = true
	}
	slices.SortStableFunc(list, func(a, b question) int { return cmp.Compare(c[a].failures, c[b].failures) })
	for k := range c {
		if !keep[k] && k.qtype != dns.TypeSRV {
			delete(c, k)
		}
	}
	return list
}

// isDue reports whether to refresh the entry now. It is true slightly early, so that refreshes are batched.
func (e *cacheEntry) isDue() bool { return time.Until(e.expires) < minRefresh/2 }

// untilNextRefresh returns the time until the next entry expires.
func (c cache) untilNextRefresh(now time.Time) time.Duration {
	wait := maxRefresh
	for _, e := range c {
		wait = min(wait, e.expires.Sub(now))
	}
	return max(wait, minRefresh)
}

// alignExpiry makes a name's A and AAAA entries expire together, so that a family without addresses is not queried more
// often than the other.
func (c cache) alignExpiry(name string) {
	a, b := c[question{name, dns.TypeA}], c[question{name, dns.TypeAAAA}]
	switch {
	case a == nil || b == nil || a.err != nil || b.err != nil:
	case a.answer.isEmpty():
		a.expires = b.expires
	case b.answer.isEmpty():
		b.expires = a.expires
	case a.expires.Before(b.expires):
		b.expires = a.expires
	default:
		a.expires = b.expires
	}
}

// update stores the result of a lookup. A failure keeps the previous answer.
func (e *cacheEntry) update(a answer, err error, valid time.Duration) {
	if err != nil {
		e.failures++
		e.err = err
		e.expires = time.Now().Add(retryAfter(e.failures))
		return
	}
	if valid > 0 && !a.isEmpty() {
		a.ttl = valid
	}
	*e = cacheEntry{answer: a, expires: time.Now().Add(refreshAfter(a.ttl))}
}

func (a *answer) isEmpty() bool { return len(a.addrs) == 0 && len(a.targets) == 0 }

// refreshEntry runs one query and stores its result in e.
func (f *watcher) refreshEntry(ctx context.Context, k question, e *cacheEntry) {
	a, err := f.resolver.newLookup(f.query.Resolver).resolve(ctx, k.name, k.qtype)
	e.update(a, err, f.query.Resolver.Valid)
}

// refreshSRV returns the SRV records, after refreshing them if they are due.
func (f *watcher) refreshSRV(ctx context.Context) []config.Record {
	k := question{f.key.host, dns.TypeSRV}
	e := f.cache[k]
	if e == nil {
		e = &cacheEntry{}
		f.cache[k] = e
	}
	if !e.isDue() {
		return e.answer.targets
	}
	ctx, cancel := context.WithTimeout(ctx, f.query.Timeout)
	defer cancel()
	f.refreshEntry(ctx, k, e)
	if e.err == nil {
		f.cacheAdditional(e)
	}
	return e.answer.targets
}

// cacheAdditional caches the target addresses from the additional section of e's SRV response. They expire together
// with e.
func (f *watcher) cacheAdditional(e *cacheEntry) {
	entries := []*cacheEntry{e}
	for _, t := range e.answer.targets {
		for _, qtype := range addressTypes(f.query.Resolver) {
			k := question{t.Target, qtype}
			extra, ok := e.answer.additional[k]
			if !ok {
				continue
			}
			if f.cache[k] == nil {
				f.cache[k] = &cacheEntry{}
			}
			f.cache[k].update(extra, nil, f.query.Resolver.Valid)
			entries = append(entries, f.cache[k])
		}
	}
	e.answer.additional = nil
	first := slices.MinFunc(entries, func(a, b *cacheEntry) int { return a.expires.Compare(b.expires) }).expires
	for _, other := range entries {
		other.expires = first
	}
}

// refreshAddrs resolves the names that are uncached or expired. All queries share one timeout, so that many
// unresponsive targets cannot delay the results of the others. The remaining queries run in the next refresh.
func (f *watcher) refreshAddrs(ctx context.Context, names []string) {
	timeout := f.query.Timeout
	if !f.hasUpdate { // only this goroutine writes it
		timeout = min(timeout, initialLookupTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var wanted []question
	for _, name := range names {
		for _, qtype := range addressTypes(f.query.Resolver) {
			wanted = append(wanted, question{name, qtype})
		}
	}
	sem := make(chan struct{}, maxConcurrentLookups)
	var wg sync.WaitGroup
	for _, k := range f.cache.dueQueries(wanted) {
		e := f.cache[k]
		sem <- struct{}{}
		wg.Go(func() {
			if ctx.Err() == nil {
				f.refreshEntry(ctx, k, e)
			} else if e.err == nil {
				e.err = &Error{Code: TimedOut} // the entry stays due
			}
			<-sem
		})
	}
	wg.Wait()
	for _, name := range names {
		f.cache.alignExpiry(name)
	}
}

// buildUpdate computes an Update from the cache. If a lookup failure leaves no records, the previous records are kept.
func (f *watcher) buildUpdate(targets []config.Record) Update {
	var t errorSummary
	list := []config.Record{{Target: f.key.host}}
	if f.key.service != "" {
		list = targets
		if e := f.cache[question{f.key.host, dns.TypeSRV}]; e.err != nil {
			t.add("", e.err)
		} else if len(targets) == 0 {
			t.add("", errNotFound)
		}
	}
	var records []config.Record
	remaining := maxAddresses
	for _, r := range list {
		var err error
		r.Addrs, err = f.cachedAddrs(r.Target)
		if r.Addrs = r.Addrs[:min(len(r.Addrs), remaining)]; f.key.service == "" {
			r.Target = ""
		}
		if remaining -= len(r.Addrs); len(r.Addrs) > 0 {
			records = append(records, r)
		}
		t.add(r.Target, err)
	}
	if len(records) > 0 {
		return Update{Records: records, Err: t.err(), Failure: f.classifyFailure(&t)}
	}
	// Only this goroutine writes f.last, so no lock is needed.
	if before := f.last.Records; t.failed || f.key.keepNotFound && len(before) > 0 {
		return Update{Records: before, Err: t.err(), Failure: TotalFailure}
	}
	return Update{Gone: true, Err: t.err()}
}

// classifyFailure returns how much of a lookup failed, given that some records remain.
func (f *watcher) classifyFailure(t *errorSummary) Failure {
	if !t.failed {
		return NoFailure
	}
	qtypes := addressTypes(f.query.Resolver)
	if f.key.service != "" {
		qtypes = []uint16{dns.TypeSRV}
	}
	for _, qtype := range qtypes {
		if e := f.cache[question{f.key.host, qtype}]; e.err == nil && len(e.answer.addrs)+len(e.answer.targets) > 0 {
			return PartialFailure
		}
	}
	return TotalFailure
}

// cachedAddrs returns the cached addresses of a name and the error of its last lookup.
func (f *watcher) cachedAddrs(name string) (addrs []netip.Addr, err error) {
	for _, qtype := range addressTypes(f.query.Resolver) {
		e := f.cache[question{name, qtype}]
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

// errorSummary collects the errors for a name and its SRV targets.
type errorSummary struct {
	first  error
	more   int
	failed bool // there was an error other than errNotFound
}

func (t *errorSummary) add(target string, err error) {
	if err == nil {
		return
	}
	t.failed = t.failed || err != error(errNotFound)
	if t.first != nil {
		t.more++
		return
	}
	if t.first = err; target != "" {
		t.first = fmt.Errorf("target %s: %w", strings.TrimSuffix(target, "."), err)
	}
}

func (t *errorSummary) err() error {
	if t.more == 0 {
		return t.first
	}
	return fmt.Errorf("%w, and %d more", t.first, t.more)
}
