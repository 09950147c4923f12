package cache

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/cache/store"
	"github.com/weir-lb/weir/lb/request"
)

// flight is one fetch for a key, for which others may wait.
type flight struct {
	began   time.Time
	asked   *store.Expected // while it is; guarded by flights.mu
	landed  chan struct{}   // closed when it is over
	settled chan struct{}   // closed when it is known what comes of it:
	fill    *store.Fill     // the entry in the making; nil: none
	again   bool            // no fill, but it is worth to look again, or to try

	filledAt time.Time    // when fill was set
	progress atomic.Int64 // time from began to the latest body bytes
	stored   bool         // the body is complete; valid once landed is closed
}

// recordProgress notes that body bytes have arrived.
func (f *flight) recordProgress() { f.progress.Store(int64(time.Since(f.began))) }

// lastProgress returns when body bytes last arrived, or else when the fetch began.
func (f *flight) lastProgress() time.Time { return f.began.Add(time.Duration(f.progress.Load())) }

// idle returns the time that counts against proxy_cache_lock_age.
func (f *flight) idle(now time.Time) time.Duration { return now.Sub(f.lastProgress()) }

// flights are the fetches at work in a zone, one for each key.
type flights struct {
	mu  sync.Mutex
	all map[store.Key]*flight
}

// lead returns the fetch of a key, and whether it is the caller's to do. One
// that has begun longer than age ago does not count any more.
func (s *flights) lead(key store.Key, now time.Time, age time.Duration) (f *flight, leads bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.all[key]; f != nil && f.counts(now, age) {
		return f, false
	}
	f = &flight{began: now, settled: make(chan struct{}), landed: make(chan struct{})}
	if s.all == nil {
		s.all = map[store.Key]*flight{}
	}
	s.all[key] = f
	return f, true
}

// busy tells whether a fetch of the key is at work that counts.
func (s *flights) busy(key store.Key, now time.Time, age time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.all[key]
	return f != nil && f.counts(now, age)
}

// counts tells whether those who come now wait for the fetch: not if it takes
// too long to begin, stalls, or brings what was purged meanwhile; flights.mu is locked.
func (f *flight) counts(now time.Time, age time.Duration) bool {
	if f.asked != nil && f.asked.Purged() {
		return false
	}
	return f.idle(now) < age
}

// asks notes that the upstream is asked.
func (s *flights) asks(f *flight, x *store.Expected) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.asked = x
}

// filling tells those who wait that the reply is being stored.
func (s *flights) filling(f *flight, fill *store.Fill) {
	s.mu.Lock()
	f.fill, f.filledAt = fill, time.Now()
	s.mu.Unlock()
	close(f.settled)
}

// land ends a fetch. Those who wait still look again, or go their own ways
// where what came is not for sharing.
func (s *flights) land(key store.Key, f *flight, again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f.asked = nil
	if s.all[key] == f {
		delete(s.all, key)
	}
	if f.fill == nil {
		f.again = again
		close(f.settled)
	}
	close(f.landed)
}

// The interval at which awaitBody checks for progress doubles between these bounds.
const minProgressPoll, maxProgressPoll = 50 * time.Millisecond, 500 * time.Millisecond

// awaitBody waits until the response of f can be shared: it is complete, or its body is still
// arriving after the first burst. A client that has been sent the headers cannot switch to
// another response, so the lock's limits must be applied before that.
func (l *lookup) awaitBody(f *flight) boarding {
	since := time.Now()
	if burstEnd := f.filledAt.Add(minProgressPoll); burstEnd.After(since) {
		since = burstEnd
	}
	for poll := minProgressPoll; !f.lastProgress().After(since); poll = min(2*poll, maxProgressPoll) {
		now := time.Now()
		limit := min(l.c.LockTimeout-now.Sub(l.arrived), l.c.LockAge-f.idle(now))
		switch result := wait(l.r, f.landed, min(poll, limit)); {
		case result == waitLeft:
			return boardLeft
		case result == waitSettled && f.stored:
			return boardShared
		case result == waitSettled || limit <= 0:
			return boardAgain
		}
	}
	return boardShared
}

// waited is how a wait ended.
type waited uint8

const (
	waitSettled waited = iota
	waitTimedOut
	waitLeft // the client has gone
)

// wait waits for what happens to a fetch, holding nothing.
func wait(r *request.Request, what <-chan struct{}, limit time.Duration) waited {
	select {
	case <-what:
		return waitSettled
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
	case <-what:
		return waitSettled
	case <-t.C:
		return waitTimedOut
	case <-gone:
		return waitLeft
	}
}
