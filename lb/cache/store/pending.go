package store

import (
	"sync"
	"sync/atomic"
)

// PendingFetch is a response that has been requested from an upstream or is still arriving. Purging its key before End
// prevents it from being stored.
type PendingFetch struct {
	zone    *Zone
	keyText []byte
	purged  atomic.Bool

	// The fields below are guarded by zone.pending.mu.
	key        Key // the key under which the response is expected to be stored; see setKey
	prev, next *PendingFetch
}

// pendingFetchList tracks in-flight responses so that purges can find them.
type pendingFetchList struct {
	mu       sync.Mutex
	sentinel PendingFetch // head of the circular list
	pool     sync.Pool    // holds unused *PendingFetch values
}

func (s *pendingFetchList) init() {
	s.sentinel.prev = &s.sentinel
	s.sentinel.next = &s.sentinel
}

// AddPendingFetch registers an in-flight response for key, copying keyText. Call it before sending the upstream request, and
// call End exactly once when the response has been stored or abandoned.
func (z *Zone) AddPendingFetch(key Key, keyText []byte) *PendingFetch {
	s := &z.pendingFetches
	x, ok := s.pool.Get().(*PendingFetch)
	if !ok {
		x = &PendingFetch{zone: z}
	}
	x.purged.Store(false)
	x.key = key
	x.keyText = append(x.keyText[:0], keyText...)
	s.mu.Lock()
	defer s.mu.Unlock()
	x.prev = s.sentinel.prev
	x.next = &s.sentinel
	x.prev.next = x
	x.next.prev = x
	return x
}

// Purged reports whether the key was purged after AddPendingFetch. Any goroutine may call it until End.
func (x *PendingFetch) Purged() bool { return x.purged.Load() }

// End unregisters the in-flight response, so that purges no longer mark it.
func (x *PendingFetch) End() {
	s := &x.zone.pendingFetches
	s.mu.Lock()
	x.prev.next = x.next
	x.next.prev = x.prev
	s.mu.Unlock()
	s.pool.Put(x)
}

// setKey records the key under which the response will be stored.
func (x *PendingFetch) setKey(key Key) {
	x.zone.pendingFetches.mu.Lock()
	defer x.zone.pendingFetches.mu.Unlock()
	x.key = key
}

// purgePendingFetches marks the matching in-flight responses as purged. It returns their keys, because those being committed
// may already have files.
func (z *Zone) purgePendingFetches(match func(*PendingFetch) bool) (keys []Key) {
	s := &z.pendingFetches
	s.mu.Lock()
	defer s.mu.Unlock()
	for x := s.sentinel.next; x != &s.sentinel; x = x.next {
		if match(x) {
			x.purged.Store(true)
			keys = append(keys, x.key)
		}
	}
	return keys
}
