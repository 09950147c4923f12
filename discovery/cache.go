package discovery

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/retry"
)

// Limits on how often a name is re-resolved.
const (
	minRefreshInterval = time.Second     // minimum time between lookups, even if the TTL is shorter
	maxRefreshInterval = 5 * time.Minute // caps the TTL, so that a mistakenly long one cannot keep an answer cached for days
	minRetryDelay      = time.Second     // delay after the first failed lookup; doubles with each further failure
	maxRetryDelay      = 30 * time.Second
	// maxOverlappingQueries is how many queries for the same records may run at once. A request for a new one does not wait for a slow one.
	maxOverlappingQueries = 2
)

// queryRate limits the queries of one watch for the same records, whatever asks for them.
var queryRate = rate{interval: time.Second / 2, burst: 12}

// watchCache caches the DNS answers needed to re-resolve one server name, with an entry for each queried name and
// record type.
type watchCache map[question]*watchCacheEntry

// watchCacheEntry is the last answer to a question, and the state of its queries. The fields that end in Seq are values of watcher.seq.
type watchCacheEntry struct {
	question
	lifetime  context.Context // done when the entry is evicted
	cancel    context.CancelFunc
	createdAt time.Time

	answer      dnsAnswer
	answerSeq   uint64        // when its query began; 0 before the first answer
	askedAt     time.Time     // the same as a time
	latency     time.Duration // see lookup.latencySince
	positiveSeq uint64        // answerSeq of the last positive answer, or 0
	rotation    rotationDetector
	partialLen  atomic.Int32 // see exchangeWhole

	err                  error // the failure since that answer, if any
	failingSinceSeq      uint64
	consecutiveFailures  int
	consecutiveNegatives int
	refreshAt            time.Time

	requestedSeq, startedSeq, endedSeq uint64
	isRecheckRequested                 bool
	isQueued                           bool
	numRunning                         int
	runningSince                       time.Time // when the running queries began, or the last of them ended
	isOverdue                          bool      // they take so long that the answer no longer counts as current
	tokens                             tokenBucket
}

// entry returns the entry for k, adding an empty one if there is none.
func (w *watcher) entry(k question) *watchCacheEntry {
	e := w.cache[k]
	if e == nil {
		e = &watchCacheEntry{question: k, createdAt: time.Now()}
		e.lifetime, e.cancel = context.WithCancel(w.lifetime)
		w.cache[k] = e
	}
	return e
}

// request has e queried again, whatever its TTL.
func (w *watcher) request(e *watchCacheEntry) {
	e.requestedSeq = w.seq + 1
	w.wakeAt = time.Now()
}

func (e *watchCacheEntry) isBusy() bool { return e.isQueued || e.numRunning > 0 }

// isExpected reports whether e has a query that did not fail last time.
func (e *watchCacheEntry) isExpected() bool { return e.isBusy() && e.err == nil }

// isAnswered reports whether the answer is current.
func (e *watchCacheEntry) isAnswered() bool { return e.answerSeq != 0 && e.err == nil && !e.isOverdue }

// dueAt returns when to query e. An entry that expires before horizon counts as expired.
func (e *watchCacheEntry) dueAt(horizon time.Time) time.Time {
	isRequested := e.requestedSeq > e.startedSeq
	mayOverlap := isRequested && e.err == nil && e.numRunning < maxOverlappingQueries
	switch {
	case e.isQueued, e.numRunning > 0 && !mayOverlap:
		return never()
	case isRequested, !horizon.Before(e.refreshAt):
		return e.tokens.availableAt(queryRate, 0)
	}
	return e.refreshAt
}

// queryResult is the outcome of a query of a watch.
type queryResult struct {
	answer    dnsAnswer
	err       error
	seq       uint64
	askedAt   time.Time
	latency   time.Duration
	isRecheck bool // only a recheck has caused the query
}

// update stores a result unless e has the answer to a later query, and schedules the next refresh. A failure keeps the previous answer.
func (w *watcher) update(e *watchCacheEntry, result queryResult) {
	if result.seq < e.answerSeq {
		return
	}
	if result.err != nil {
		w.recordFailure(e, result.err)
		return
	}
	before := w.knownAnswer(e)
	a := result.answer
	if a.isTruncated {
		a.keepMissing(&before, w.hasNoAddrs)
	} else if e.answerSeq != 0 || before.len() == a.len() { // the stored servers of a cluster may be those of several answers
		w.followRotation(e, &before, &a)
	}
	if result.isRecheck && e.err == nil && e.rotation.isAnotherDraw(&before, &a) {
		return
	}
	hasLostAddrs := len(before.addrs) > 0 && a.isEmpty()
	if srv := w.srvEntry(); srv != nil && hasLostAddrs && result.askedAt.Sub(srv.askedAt) >= minRefreshInterval {
		w.request(srv) // the service probably has other targets by now
	}
	e.answer = a
	e.answerSeq = result.seq
	e.startedSeq = max(e.startedSeq, result.seq)
	e.askedAt = result.askedAt
	e.latency = result.latency
	e.err = nil
	e.consecutiveFailures = 0
	e.consecutiveNegatives++
	if !a.isEmpty() {
		e.consecutiveNegatives = 0
		e.positiveSeq = result.seq
	}
	e.refreshAt = time.Now().Add(refreshDelay(w.lifetimeOf(e)))
}

func (w *watcher) recordFailure(e *watchCacheEntry, err error) {
	if e.err == nil {
		e.failingSinceSeq = w.seq
	}
	e.err = err
	e.consecutiveFailures++
	e.refreshAt = time.Now().Add(w.retryDelay(e.consecutiveFailures))
}

// lifetimeOf returns how long the answer of e is used. A negative one is often only a gap, so it lasts longer only as it is repeated, and
// never longer than the SRV records that have led to its name.
func (w *watcher) lifetimeOf(e *watchCacheEntry) time.Duration {
	valid := w.query.Resolver.Valid
	lifetime := e.answer.lifetime(valid)
	if !e.answer.isEmpty() {
		return lifetime
	}
	if srv := w.srvEntry(); srv != nil {
		lifetime = min(lifetime, srv.answer.lifetime(valid))
	}
	return min(lifetime, retry.Backoff{Min: minRefreshInterval, Max: maxNegativeTTL}.Delay(e.consecutiveNegatives))
}

// knownAnswer returns the answer of e, or before the first one its part of the servers that an earlier process or another node has found.
func (w *watcher) knownAnswer(e *watchCacheEntry) (a dnsAnswer) {
	if e.answerSeq != 0 {
		return e.answer
	}
	for _, r := range w.query.Stored {
		if e.qtype == dns.TypeSRV {
			r.Addrs = nil
			a.srvTargets = append(a.srvTargets, r)
		} else if r.Target == "" || r.Target == e.name {
			a.addrs = append(a.addrs, r.Addrs...)
		}
	}
	a.addrs = normalizeAddrs(slices.DeleteFunc(a.addrs, func(addr netip.Addr) bool { return addrRecordType(addr) != e.qtype }))
	a.srvTargets = sortSRVTargets(a.srvTargets)
	return a
}

// hasNoAddrs reports whether the name servers have said that a target has no addresses.
func (w *watcher) hasNoAddrs(target config.Record) bool {
	return !slices.ContainsFunc(w.qtypes, func(qtype uint16) bool {
		e := w.cache[question{target.Target, qtype}]
		return e == nil || e.answerSeq == 0 || !e.answer.isEmpty()
	})
}

// alignFamilies makes a name's A and AAAA entries expire together, so that a family without addresses is not queried more
// often than the other.
func (c watchCache) alignFamilies(name string) {
	a, b := c[question{name, dns.TypeA}], c[question{name, dns.TypeAAAA}]
	isSettled := func(e *watchCacheEntry) bool { return e != nil && e.isAnswered() && !e.isBusy() }
	switch {
	case !isSettled(a) || !isSettled(b):
	case a.answer.isEmpty() == b.answer.isEmpty():
		a.refreshAt = earliest(a.refreshAt, b.refreshAt)
		b.refreshAt = a.refreshAt
	case a.answer.isEmpty():
		a.refreshAt = b.refreshAt
	default:
		b.refreshAt = a.refreshAt
	}
}

// cacheAdditionalSection caches the target addresses from the additional section of the SRV response. They expire together with it.
func (w *watcher) cacheAdditionalSection(srv *watchCacheEntry) {
	entries := []*watchCacheEntry{srv}
	for _, e := range w.addrEntries() {
		if extra, ok := srv.answer.additionalSectionAddrs[e.question]; ok {
			w.update(e, queryResult{answer: extra, seq: srv.answerSeq, askedAt: srv.askedAt, latency: srv.latency})
			entries = append(entries, e)
		}
	}
	srv.answer.additionalSectionAddrs = nil
	first := slices.MinFunc(entries, func(a, b *watchCacheEntry) int { return a.refreshAt.Compare(b.refreshAt) }).refreshAt
	for _, e := range entries {
		e.refreshAt = first
	}
}

// refreshDelay returns the refresh delay for a TTL. It subtracts up to 10% of jitter, so that names resolved together
// are not refreshed together.
func refreshDelay(ttl time.Duration) time.Duration {
	ttl = min(max(ttl, minRefreshInterval), maxRefreshInterval)
	return max(ttl-time.Duration(rand.Int64N(int64(ttl/10))), minRefreshInterval)
}

// retryDelay returns the backoff after a number of consecutive failures.
func retryDelay(failures int) time.Duration {
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay, Jitter: 0.5}
	return max(backoff.Delay(failures), minRefreshInterval)
}

// retryDelay is like the function, but valid= caps it, as it does a negative answer.
func (w *watcher) retryDelay(failures int) time.Duration {
	return min(retryDelay(failures), cmp.Or(w.query.Resolver.Valid, maxRetryDelay))
}
