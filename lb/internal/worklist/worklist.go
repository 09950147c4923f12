// Package worklist lets a periodic job visit only the objects that need it, so that its cost follows their activity and not
// their number. An object adds itself to a List when it changes, and the job drops it when nothing is left to do.
package worklist

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Flag records whether an item is on a List. Each item has its own, which must not be copied.
type Flag struct{ isListed atomic.Bool }

// IsSet reports whether the item is listed. Unlike List.Add it is inlined, so the request path checks it first.
func (f *Flag) IsSet() bool { return f.isListed.Load() }

// List is a set of items, in no particular order. The zero value is empty. It is safe for concurrent use.
type List[T any] struct {
	filterMu sync.Mutex // held while entries are missing because Filter visits them

	mu      sync.Mutex
	entries []entry[T]
}

type entry[T any] struct {
	item T
	flag *Flag
}

// Add adds an item. If it is already listed, that takes no lock. Add does nothing on a nil List.
func (l *List[T]) Add(item T, flag *Flag) {
	if l != nil && !flag.isListed.Load() && !flag.isListed.Swap(true) {
		l.push(entry[T]{item, flag})
	}
}

func (l *List[T]) push(entries ...entry[T]) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, entries...)
}

// Filter removes the items for which keep returns false, and returns the others. An item that is added while keep visits it
// stays on the list, so no change is missed. keep may call Add, but no other method of l.
func (l *List[T]) Filter(keep func(T) bool) (kept []T) {
	l.filterMu.Lock()
	defer l.filterMu.Unlock()
	l.mu.Lock()
	unvisited := l.entries
	l.entries = nil
	l.mu.Unlock()
	defer func() { l.push(unvisited...) }() // some are left if keep panics
	for len(unvisited) > 0 {
		e := unvisited[0]
		unvisited = unvisited[1:]
		e.flag.isListed.Store(false)
		if keep(e.item) {
			l.Add(e.item, e.flag)
			kept = append(kept, e.item)
		}
	}
	return kept
}

// Take removes and returns all items.
func (l *List[T]) Take() (items []T) {
	l.Filter(func(item T) bool {
		items = append(items, item)
		return false
	})
	return items
}

// Items returns all items.
func (l *List[T]) Items() (items []T) {
	l.filterMu.Lock()
	defer l.filterMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	items = slices.Grow(items, len(l.entries))
	for _, e := range l.entries {
		items = append(items, e.item)
	}
	return items
}
