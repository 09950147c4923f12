package acme

import (
	"context"
	"slices"
	"sync"
)

// nameLocks is a set of mutexes, one per name. Callers get a name in the order in which they have asked, so that one that fails and
// retries cannot starve the others. The zero value is ready to use.
type nameLocks struct {
	mu     sync.Mutex
	queues map[string][]*lockRequest // the first of each has the name, or waits for another
}

type lockRequest struct {
	names   []string
	granted chan struct{} // has a value once the request is first in all its queues
}

// lock waits until all names are free, and then takes them at once, so that two callers cannot deadlock.
func (l *nameLocks) lock(ctx context.Context, names []string) (unlock func(), err error) {
	r := &lockRequest{names: names, granted: make(chan struct{}, 1)}
	l.enqueue(r)
	select {
	case <-r.granted:
		return func() { l.remove(r) }, nil
	case <-ctx.Done():
		l.remove(r)
		return nil, ctx.Err()
	}
}

func (l *nameLocks) enqueue(r *lockRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queues == nil {
		l.queues = map[string][]*lockRequest{}
	}
	for _, name := range r.names {
		l.queues[name] = append(l.queues[name], r)
	}
	l.grantIfFirst(r)
}

func (l *nameLocks) remove(r *lockRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range r.names {
		l.queues[name] = slices.DeleteFunc(l.queues[name], func(other *lockRequest) bool { return other == r })
		if len(l.queues[name]) == 0 {
			delete(l.queues, name)
		} else {
			l.grantIfFirst(l.queues[name][0])
		}
	}
}

// grantIfFirst may be repeated for a request that has its names.
func (l *nameLocks) grantIfFirst(r *lockRequest) {
	if slices.ContainsFunc(r.names, func(name string) bool { return l.queues[name][0] != r }) {
		return
	}
	select {
	case r.granted <- struct{}{}:
	default:
	}
}
