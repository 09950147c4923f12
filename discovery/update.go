package discovery

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

// newTargetWait is how long the former servers stay if none of the targets that replace them has an address yet.
const newTargetWait = time.Minute

// publishUpdate publishes what the cache holds, unless that is no server while answers are still to come.
func (w *watcher) publishUpdate() {
	w.firstUnpublishedAt = time.Time{}
	if w.search.isOpen(&w.key) {
		if w.search.Err != nil {
			w.lastUpdate = WatchUpdate{Err: w.search.Err, Failure: TotalFailure}
			w.publish(w.lastUpdate)
		}
		return
	}
	u, errs := w.collectRecords()
	if len(u.Records) > 0 {
		w.emptySince = 0
		u.Failure = w.classifyFailure(&errs)
	} else {
		if w.awaitsAnswers() {
			return
		}
		u = w.updateWithoutAddrs(u, errs.lookupFailed)
		if srv := w.srvEntry(); srv != nil && srv.err == nil { // no request can fail at a server, and so ask for a recheck
			srv.refreshAt = earliest(srv.refreshAt, srv.askedAt.Add(maxNegativeTTL))
		}
	}
	u.Search = w.search.SearchResult
	u.KeepOmitted = w.keepOmitted
	w.keepOmitted = 0
	if w.lastUpdate.IsResolved() && !w.lastUpdate.hasSameServers(&u) {
		w.allowConfirmation()
	}
	w.lastUpdate = u
	w.publish(u)
	if at, ok := w.queriedAt(); ok {
		w.progress.setQueriedAt(at)
	}
}

// collectRecords returns the targets that have addresses, with the errors and the unanswered queries.
func (w *watcher) collectRecords() (u WatchUpdate, errs lookupErrorSummary) {
	targets := w.targets()
	srv := w.srvEntry()
	switch {
	case srv == nil:
	case srv.err != nil:
		errs.add("", srv.err)
	case len(targets) == 0:
		errs.add("", errNotFound)
	}
	remaining := maxAddrsPerName
	for _, r := range targets {
		name := r.Target
		if srv == nil {
			r.Target = ""
		}
		addrs, err := w.cachedAddrs(name)
		errs.add(r.Target, err)
		r.Addrs = addrs[:min(len(addrs), remaining)]
		remaining -= len(r.Addrs)
		if len(r.Addrs) > 0 {
			u.Records = append(u.Records, r)
		}
		for _, qtype := range w.qtypes {
			if e := w.entry(question{name, qtype}); !e.isAnswered() && !w.isDispensable(e) {
				u.Unanswered = append(u.Unanswered, AddressQuery{Target: r.Target, Port: r.Port, IPv6: qtype == dns.TypeAAAA})
			}
		}
	}
	u.Err = errs.err()
	return u, errs
}

// awaitsAnswers reports whether a query may yet find a server. Each counts only once after the cache has become empty.
func (w *watcher) awaitsAnswers() bool {
	if w.emptySince == 0 {
		w.emptySince = w.seq
	}
	if w.search.isRunning && w.search.endedSeq <= w.emptySince {
		return true
	}
	for _, e := range w.cache {
		if e.isExpected() && e.endedSeq <= w.emptySince {
			return true
		}
	}
	return false
}

// updateWithoutAddrs completes a result of collectRecords that has no records.
func (w *watcher) updateWithoutAddrs(found WatchUpdate, lookupFailed bool) WatchUpdate {
	// nxdomain=keep applies without previous records too: the subscriber may have servers from another node or process.
	if lookupFailed || w.key.keepRecordsOnNotFound {
		u := WatchUpdate{Records: w.lastUpdate.Records, Err: found.Err, Failure: TotalFailure, repeatsRecords: true}
		if srv := w.srvEntry(); srv != nil && srv.err == nil {
			u.Unanswered = found.Unanswered
		}
		return u
	}
	former := w.lastUpdate.Records
	if !w.lastUpdate.IsResolved() {
		former = w.query.Stored
	}
	if w.key.service != "" && len(former) > 0 && w.hasNewTarget(former) {
		return WatchUpdate{Records: former, Err: found.Err}
	}
	return WatchUpdate{NameNotFound: true, Err: found.Err}
}

// hasNewTarget reports whether an SRV target that is none of the former ones has appeared within newTargetWait, and has had no address.
func (w *watcher) hasNewTarget(former []config.Record) bool {
	isFormer := map[string]bool{}
	for _, r := range former {
		isFormer[r.Target] = true
	}
	return slices.ContainsFunc(w.targets(), func(t config.Record) bool {
		return !isFormer[t.Target] && !slices.ContainsFunc(w.qtypes, func(qtype uint16) bool {
			e := w.entry(question{t.Target, qtype})
			return e.positiveSeq != 0 || time.Since(e.createdAt) >= newTargetWait
		})
	})
}

// classifyFailure returns whether the last DNS lookup failed partly, totally or not at all. Call it only if the cache
// still holds records for the name.
func (w *watcher) classifyFailure(errs *lookupErrorSummary) FailureExtent {
	if !errs.lookupFailed {
		return NoFailure
	}
	if slices.ContainsFunc(w.ownEntries(), func(e *watchCacheEntry) bool { return e.err == nil && !e.answer.isEmpty() }) {
		return PartialFailure
	}
	return TotalFailure
}

// cachedAddrs returns the cached addresses of a name and the error of its last lookup.
func (w *watcher) cachedAddrs(name string) (addrs []netip.Addr, err error) {
	isPending := false
	for _, qtype := range w.qtypes {
		e := w.entry(question{name, qtype})
		addrs = append(addrs, e.answer.addrs...)
		if w.isDispensable(e) {
			continue
		}
		isPending = isPending || e.answerSeq == 0
		if e.err != nil {
			err = e.err
		}
	}
	if len(addrs) == 0 && err == nil && !isPending {
		err = errNotFound
	}
	return normalizeAddrs(addrs), err
}

// isDispensable reports whether the queries of e fail, but the other address family alone tells whether the name has servers. Some name
// servers never answer for a family that they lack, or only with a referral.
func (w *watcher) isDispensable(e *watchCacheEntry) bool {
	if e.err == nil || len(w.qtypes) == 1 || len(w.knownAnswer(e).addrs) > 0 {
		return false
	}
	other := w.entry(question{e.name, w.qtypes[1-slices.Index(w.qtypes, e.qtype)]})
	if !other.isAnswered() {
		return false
	}
	hasLostAddrs := other.positiveSeq != 0 && other.answer.isEmpty()
	hasFailedBefore := e.answerSeq == 0 || e.failingSinceSeq < other.positiveSeq
	return errors.Is(e.err, errReferral) || (hasLostAddrs && hasFailedBefore)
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
