package discovery

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
)

// fullRecheckInterval is the minimum time between two rechecks of all targets, if a service has more than fit into a queryWindow.
const fullRecheckInterval = 10 * time.Second

// watchProgress is the part of a watcher that other goroutines use.
type watchProgress struct {
	requested signal

	mu                 sync.Mutex
	isRefreshRequested bool
	recheck            recheckSchedule
	queriedAt          time.Time // see Freshness
	stalledAt          time.Time
}

func newWatchProgress(context.Context) *watchProgress { return &watchProgress{requested: newSignal()} }

func (r *Resolver) progressOf(q config.Query) (*watchProgress, bool) {
	name, _ := queryName(q.Question) // an invalid name has no watch
	return r.progress.find(newWatchKey(name, q))
}

// Refresh makes the watch of q, if there is one, repeat all its queries before the records expire, but at most once a second, and once
// more after a change. It does not wait for the result.
func (r *Resolver) Refresh(q config.Query) {
	if p, ok := r.progressOf(q); ok {
		p.requestRefresh()
	}
}

func (p *watchProgress) requestRefresh() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isRefreshRequested = true
	p.requested.notify()
}

func (p *watchProgress) requestRecheck(addr netip.Addr, total *recheckBudget) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recheck.request(addr, total)
	p.requested.notify()
}

// applyRequests requests the entries of a refresh or a recheck that is due, and returns when the next one is.
func (w *watcher) applyRequests() time.Time {
	p := w.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isRefreshRequested && !time.Now().Before(w.refreshAllowedAt) {
		p.isRefreshRequested = false
		w.refresh()
	}
	if p.recheck.take() {
		w.recheck(p.recheck.suspects)
	}
	next, ok := p.recheck.next()
	if !ok {
		next = never()
	}
	if p.isRefreshRequested {
		next = earliest(next, w.refreshAllowedAt)
	}
	return next
}

// refresh requests all entries. Those that fail keep their backoff.
func (w *watcher) refresh() {
	w.refreshAllowedAt = time.Now().Add(minRefreshInterval)
	for _, e := range w.cache {
		if e.err == nil {
			w.request(e)
			e.isRecheckRequested = false
		}
	}
}

// allowConfirmation follows a change of the servers.
func (w *watcher) allowConfirmation() {
	if time.Since(w.lastConfirmationAt) >= minRefreshInterval {
		w.lastConfirmationAt = time.Now().Add(confirmationDelay)
		w.refreshAllowedAt = w.lastConfirmationAt
		w.progress.requested.notify()
	}
}

// recheck requests the watched name, and the targets that have one of the suspects or no address at all.
func (w *watcher) recheck(suspects map[netip.Addr]time.Time) {
	for _, e := range w.ownEntries() {
		w.request(e)
		e.isRecheckRequested = true
	}
	isSuspect := func(addr netip.Addr) bool { return !suspects[addr].IsZero() }
	targets := w.targets()
	mayBeFull := len(targets) <= maxConcurrentLookups || time.Since(w.lastFullRecheckAt) >= fullRecheckInterval
	isFull := mayBeFull && isSuspect(netip.Addr{})
	if isFull {
		w.lastFullRecheckAt = time.Now()
	}
	for _, t := range targets {
		if addrs, _ := w.cachedAddrs(t.Target); isFull || len(addrs) == 0 || slices.ContainsFunc(addrs, isSuspect) {
			for _, qtype := range w.qtypes {
				w.request(w.entry(question{t.Target, qtype}))
			}
		}
	}
}
