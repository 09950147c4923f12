package discovery

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/task"
)

// Provider is a source of upstream servers. [Resolver] implements it for DNS, and [Registries] for Consul and Kubernetes.
type Provider interface {
	// Watch keeps resolving q, and calls notify when the resulting servers or the error change. If a result is already
	// known, notify is called before Watch returns. Calls of notify are serialized, and none happens after stop
	// returns. notify must not block or call into the Provider.
	Watch(q config.Query, notify func(WatchUpdate)) (stop func())
}

// WatchUpdate is the current result of a watched query.
type WatchUpdate struct {
	// Records holds the servers, sorted. If the lookup failed, they are the previous ones.
	Records []config.Record
	// NameNotFound is set if the provider confirms that there are no servers: the name or all of its targets do not exist
	// in DNS, or no instance of a service is ready.
	NameNotFound bool
	// Err is the error of the last lookup, if any.
	Err error
	// Failure is how much of the last lookup failed. A nonexistent DNS name is not a failure.
	Failure FailureExtent
	// Unanswered lists the DNS queries that have failed, are overdue, or have had no answer yet. Their addresses in Records are outdated or
	// missing; see KeepUnanswered.
	Unanswered []AddressQuery
	// KeepOmitted is not 0 if Records has changed only because DNS lists a rotating part of the servers. A server that it omits may then
	// still exist, and should keep its sticky clients for that long.
	KeepOmitted time.Duration
	// Search describes how the name was found, if it has search domains.
	Search SearchResult

	repeatsRecords bool // the lookup has found no address, so Records is that of the previous update
}

// FailureExtent is how much of a lookup failed. The numeric values are sent to other nodes.
type FailureExtent uint8

// Values of FailureExtent.
const (
	NoFailure      FailureExtent = iota
	PartialFailure               // one address family, some SRV targets or some instances failed; the rest of Records is current
	TotalFailure                 // the lookup failed; Records is from an earlier one
)

// IsResolved reports whether the update has records, or confirms that there are none.
func (u *WatchUpdate) IsResolved() bool { return len(u.Records) > 0 || u.NameNotFound }

// AwaitsAnswers reports whether some DNS queries are still running, although none has failed.
func (u *WatchUpdate) AwaitsAnswers() bool { return u.Failure == NoFailure && len(u.Unanswered) > 0 }

func (u *WatchUpdate) equal(o *WatchUpdate) bool {
	hasSameFailure := u.Failure == o.Failure && sameError(u.Err, o.Err) && slices.Equal(u.Unanswered, o.Unanswered)
	hasSameSearch := u.Search.FoundName == o.Search.FoundName && slices.Equal(u.Search.Skipped, o.Search.Skipped)
	return hasSameFailure && hasSameSearch && u.repeatsRecords == o.repeatsRecords && u.hasSameServers(o)
}

func (u *WatchUpdate) hasSameServers(o *WatchUpdate) bool {
	return u.NameNotFound == o.NameNotFound && slices.EqualFunc(u.Records, o.Records, config.Record.Equal)
}

func sameError(a, b error) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Error() == b.Error()
}

// watchTable shares one goroutine among all watches with the same key, so that a watch can be replaced without a new
// lookup. The zero value is ready to use.
type watchTable[K comparable] struct {
	tasks *task.Supervisor

	mu    sync.Mutex
	byKey map[K]*sharedWatch
}

// sharedWatch is one running service discovery watch, whose updates go to all subscribers of the same query.
type sharedWatch struct {
	cancel context.CancelFunc

	mu               sync.Mutex
	subscribers      map[int]func(WatchUpdate)
	lastSubscriberID int
	lastUpdate       *WatchUpdate // nil until the first update
}

// subscribe implements Provider.Watch. The first subscriber of a key starts run, whose context is canceled when the
// last subscriber stops.
func (t *watchTable[K]) subscribe(key K, notify func(WatchUpdate), run func(ctx context.Context, publish func(WatchUpdate))) (stop func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.byKey[key]
	if w == nil {
		ctx, cancel := context.WithCancel(context.Background())
		w = &sharedWatch{cancel: cancel, subscribers: map[int]func(WatchUpdate){}}
		if t.byKey == nil {
			t.byKey = map[K]*sharedWatch{}
		}
		t.byKey[key] = w
		go t.tasks.Loop(ctx.Done(), "service discovery", func() { run(ctx, w.publish) })
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastSubscriberID++
	id := w.lastSubscriberID
	w.subscribers[id] = notify
	if w.lastUpdate != nil {
		notify(*w.lastUpdate)
	}
	return func() { t.unsubscribe(key, w, id) }
}

// unsubscribe removes a subscriber, and stops the goroutine if it was the last one.
func (t *watchTable[K]) unsubscribe(key K, w *sharedWatch, id int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.subscribers, id)
	if len(w.subscribers) == 0 && t.byKey[key] == w {
		w.cancel()
		delete(t.byKey, key)
	}
}

// publish notifies the subscribers if u differs from the last update.
func (w *sharedWatch) publish(u WatchUpdate) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lastUpdate != nil && w.lastUpdate.equal(&u) {
		return
	}
	w.lastUpdate = &u
	for _, notify := range w.subscribers {
		notify(u)
	}
}
