package discovery

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
)

// stallTimeout is how much longer than the previous one a query may take before it is overdue. It allows for one lost packet.
const stallTimeout = initialRetryInterval + 500*time.Millisecond

// Freshness tells how far the last update of a DNS watch can be trusted.
type Freshness struct {
	// QueriedAt is a time after which all answers of the update were obtained, except those in Unanswered. It may be zero.
	QueriedAt time.Time
	// IsStalled means that the name servers have stopped responding, and that the lookup has yet to time out.
	IsStalled bool
}

// Freshness returns the freshness of the last update that the watch of q has delivered, or the zero value if there is no watch.
func (r *Resolver) Freshness(q config.Query) Freshness {
	p, ok := r.progressOf(q)
	if !ok {
		return Freshness{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return Freshness{QueriedAt: p.queriedAt, IsStalled: !p.stalledAt.IsZero() && !time.Now().Before(p.stalledAt)}
}

// setQueriedAt must follow the publication of the update that it describes.
func (p *watchProgress) setQueriedAt(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queriedAt = t
}

func (p *watchProgress) setStalledAt(t time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stalledAt = t
}

func (e *watchCacheEntry) overdueAt() time.Time { return e.runningSince.Add(stallTimeout + e.latency) }

// checkOverdue notes that the queries of e are overdue, or has the watcher wake up when they will be.
func (w *watcher) checkOverdue(e *watchCacheEntry) {
	switch {
	case e.numRunning == 0 || !e.isAnswered():
	case time.Now().Before(e.overdueAt()):
		w.wakeAt = earliest(w.wakeAt, e.overdueAt())
	default:
		e.isOverdue = true
		w.noteResult()
	}
}

// ownEntries returns the entries of the watched name itself, as opposed to those of SRV targets.
func (w *watcher) ownEntries() []*watchCacheEntry {
	if srv := w.srvEntry(); srv != nil {
		return []*watchCacheEntry{srv}
	}
	return w.addrEntries()
}

// stalledAt returns when all queries for the watched name that did not fail last time will be overdue, or zero.
func (w *watcher) stalledAt() (at time.Time) {
	for _, e := range w.ownEntries() {
		switch {
		case e.err != nil:
		case e.numRunning == 0:
			return time.Time{}
		default:
			at = latest(at, e.overdueAt())
		}
	}
	return at
}

// queriedAt returns Freshness.QueriedAt for the cache, unless the watched name itself has no current answer.
func (w *watcher) queriedAt() (at time.Time, ok bool) {
	at = time.Now()
	if w.key.search != "" && w.search.Err == nil && !w.search.isOverdue() {
		at = w.search.askedAt
	}
	for _, e := range w.cache {
		if e.isAnswered() {
			at = earliest(at, e.askedAt)
		}
	}
	return at, slices.ContainsFunc(w.ownEntries(), (*watchCacheEntry).isAnswered)
}
