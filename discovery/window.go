package discovery

import (
	"context"
	"slices"
	"time"

	"github.com/miekg/dns"
)

const (
	// maxConcurrentLookups is the size of a queryWindow.
	maxConcurrentLookups = 16
	// slowQueryTime is how long a query may keep another out of the window.
	slowQueryTime = 100 * time.Millisecond
)

// queryWindow keeps the many targets of a service from flooding the name server.
type queryWindow struct {
	queue   []*watchCacheEntry
	running []*watchQuery // oldest first
}

// watchQuery is a running query of a watcher.
type watchQuery struct {
	queryResult
	lifetime context.Context // done when the query has ended
}

// enqueue has e queried as soon as there is room. The SRV records need none.
func (w *watcher) enqueue(e *watchCacheEntry) {
	w.numBusy++
	e.tokens.reserve(queryRate)
	if e.qtype == dns.TypeSRV {
		w.startQuery(e)
		return
	}
	e.isQueued = true
	window := &w.windows[0]
	if e.err != nil {
		window = &w.windows[1]
	}
	window.queue = append(window.queue, e)
}

// advance starts the queued queries for which there is room. It returns when a slow one can make room for another.
func (w *watcher) advance(window *queryWindow) time.Time {
	window.running = slices.DeleteFunc(window.running, func(q *watchQuery) bool { return q.lifetime.Err() != nil })
	for len(window.queue) > 0 {
		if len(window.running) == maxConcurrentLookups {
			oldest := window.running[0]
			if slowAt := oldest.askedAt.Add(slowQueryTime); time.Now().Before(slowAt) {
				return slowAt
			}
			if !w.resolver.slowQueries.acquire() {
				return time.Now().Add(time.Second)
			}
			context.AfterFunc(oldest.lifetime, w.resolver.slowQueries.release)
			window.running = window.running[1:]
		}
		e := window.queue[0]
		window.queue = window.queue[1:]
		e.isQueued = false
		window.running = append(window.running, w.startQuery(e))
	}
	window.queue = nil
	return never()
}

// startQuery sends a query for e.
func (w *watcher) startQuery(e *watchCacheEntry) *watchQuery {
	w.seq++
	e.startedSeq = w.seq
	if e.numRunning == 0 {
		e.runningSince = time.Now()
	}
	e.numRunning++
	w.checkOverdue(e)
	ctx, cancel := context.WithTimeout(e.lifetime, w.query.Timeout)
	q := &watchQuery{queryResult: queryResult{seq: w.seq, askedAt: time.Now(), err: errPanicked}, lifetime: ctx}
	q.isRecheck = e.isRecheckRequested && time.Now().Before(e.refreshAt)
	e.isRecheckRequested = false
	l := w.resolver.newLookup(w.query.Resolver, w.query.Timeout)
	l.exchange = w.exchangeWhole(e)
	work := func() {
		defer cancel()
		q.answer, q.err = l.resolve(ctx, e.name, e.qtype)
		q.latency = l.latencySince(q.askedAt)
	}
	w.inBackground(work, func() { w.endQuery(e, q.queryResult) })
	return q
}

func (w *watcher) endQuery(e *watchCacheEntry, result queryResult) {
	w.seq++
	w.numBusy--
	e.numRunning--
	e.endedSeq = w.seq
	e.runningSince = time.Now()
	e.isOverdue = false
	if w.cache[e.question] != e { // evicted
		return
	}
	w.noteResult()
	w.update(e, result)
	if e.qtype != dns.TypeSRV {
		w.cache.alignFamilies(e.name)
		w.wakeAt = earliest(w.wakeAt, e.dueAt(time.Now()))
		return
	}
	w.cacheAdditionalSection(e)
	w.queueIfDue(w.addrEntries(), time.Now().Add(minRefreshInterval/2)) // before another SRV query makes them wait again
	w.wakeAt = time.Now()
}
