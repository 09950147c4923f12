package cache

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// inflightFetch is an upstream fetch that holds the cache lock for a key. Other requests may wait for it.
type inflightFetch struct {
	started time.Time
	pending *store.Pending // set while the upstream request runs; guarded by fetchGroup.mu
	done    chan struct{}  // closed when the fetch ends
	decided chan struct{}  // closed once fill and retry are final
	fill    *store.Fill    // the entry being written, or nil
	retry   bool           // no fill, but waiters should repeat the lookup

	fillStarted time.Time    // when fill was set
	progress    atomic.Int64 // time from started to the latest body bytes
	stored      bool         // the body is complete; valid once done is closed
}

// recordProgress notes that body bytes have arrived.
func (f *inflightFetch) recordProgress() { f.progress.Store(int64(time.Since(f.started))) }

// lastProgress returns when body bytes last arrived, or else when the fetch began.
func (f *inflightFetch) lastProgress() time.Time {
	return f.started.Add(time.Duration(f.progress.Load()))
}

// idleTime returns the time that counts against proxy_cache_lock_age.
func (f *inflightFetch) idleTime(now time.Time) time.Duration { return now.Sub(f.lastProgress()) }

// fetchGroup tracks a zone's in-flight fetches, one per key.
type fetchGroup struct {
	mu    sync.Mutex
	byKey map[store.Key]*inflightFetch
}

// acquire returns the fetch for key and reports whether the caller must perform it. A fetch that has made no progress
// for lockAge is replaced.
func (s *fetchGroup) acquire(key store.Key, now time.Time, lockAge time.Duration) (f *inflightFetch, acquired bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.byKey[key]; f != nil && f.isJoinable(now, lockAge) {
		return f, false
	}
	f = &inflightFetch{started: now, decided: make(chan struct{}), done: make(chan struct{})}
	if s.byKey == nil {
		s.byKey = map[store.Key]*inflightFetch{}
	}
	s.byKey[key] = f
	return f, true
}

// isFetching reports whether a joinable fetch for key is in flight.
func (s *fetchGroup) isFetching(key store.Key, now time.Time, lockAge time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.byKey[key]
	return f != nil && f.isJoinable(now, lockAge)
}

// isJoinable reports whether new requests should wait for f. They should not if it is slow to start, has stalled, or
// its key was purged. fetchGroup.mu must be held.
func (f *inflightFetch) isJoinable(now time.Time, lockAge time.Duration) bool {
	if f.pending != nil && f.pending.Purged() {
		return false
	}
	return f.idleTime(now) < lockAge
}

// setPending records the store's registration of f's upstream request.
func (s *fetchGroup) setPending(f *inflightFetch, x *store.Pending) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.pending = x
}

// setFill notifies waiters that the response is being stored.
func (s *fetchGroup) setFill(f *inflightFetch, fill *store.Fill) {
	s.mu.Lock()
	f.fill, f.fillStarted = fill, time.Now()
	s.mu.Unlock()
	close(f.decided)
}

// release ends a fetch. Remaining waiters repeat the lookup if retry is set, and otherwise fetch on their own.
func (s *fetchGroup) release(key store.Key, f *inflightFetch, retry bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.pending = nil
	if s.byKey[key] == f {
		delete(s.byKey, key)
	}
	if f.fill == nil {
		f.retry = retry
		close(f.decided)
	}
	close(f.done)
}

// The interval at which awaitBody checks for progress doubles between these bounds.
const minProgressPoll, maxProgressPoll = 50 * time.Millisecond, 500 * time.Millisecond

// awaitBody waits until the response of f can be shared: it is complete, or its body is still
// arriving after the first burst. A client that has been sent the headers cannot switch to
// another response, so the lock's limits must be applied before that.
func (l *lookup) awaitBody(f *inflightFetch) lockResult {
	since := time.Now()
	if burstEnd := f.fillStarted.Add(minProgressPoll); burstEnd.After(since) {
		since = burstEnd
	}
	for poll := minProgressPoll; !f.lastProgress().After(since); poll = min(2*poll, maxProgressPoll) {
		now := time.Now()
		limit := min(l.c.LockTimeout-now.Sub(l.lockWaitStart), l.c.LockAge-f.idleTime(now))
		switch result := waitForSignal(l.r, f.done, min(poll, limit)); {
		case result == waitClientClosed:
			return lockClientClosed
		case result == waitSignaled && f.stored:
			return lockShare
		case result == waitSignaled || limit <= 0:
			return lockRetry
		}
	}
	return lockShare
}

// waitResult is the outcome of waitForSignal.
type waitResult uint8

const (
	waitSignaled waitResult = iota
	waitTimedOut
	waitClientClosed // the client disconnected
)

// waitForSignal blocks until signal is closed, limit elapses or the client disconnects. It holds no lock.
func waitForSignal(r *request.Request, signal <-chan struct{}, limit time.Duration) waitResult {
	select {
	case <-signal:
		return waitSignaled
	default:
	}
	if limit <= 0 {
		return waitTimedOut
	}
	gone := make(chan struct{})
	r.Out.Watch(func() { close(gone) })
	defer r.Out.Unwatch()
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-signal:
		return waitSignaled
	case <-t.C:
		return waitTimedOut
	case <-gone:
		return waitClientClosed
	}
}
