package store

import (
	"sync"
	"sync/atomic"
)

// Pending is a response that has been requested from an upstream or is still arriving. Purging its key before End
// prevents it from being stored.
type Pending struct {
	zone    *Zone
	keyText []byte
	purged  atomic.Bool

	// Guarded by zone.pending.mu.
	key        Key // where it will be stored, as far as is known
	prev, next *Pending
}

// pendingList tracks in-flight responses so that purges can find them.
type pendingList struct {
	mu   sync.Mutex
	ring Pending   // list sentinel
	pool sync.Pool // of *Pending
}

func (s *pendingList) init() { s.ring.prev, s.ring.next = &s.ring, &s.ring }

// AddPending registers an in-flight response for key, copying keyText. Call it before sending the upstream request, and
// call End exactly once when the response has been stored or abandoned.
func (z *Zone) AddPending(key Key, keyText []byte) *Pending {
	s := &z.pending
	x, ok := s.pool.Get().(*Pending)
	if !ok {
		x = &Pending{zone: z}
	}
	x.purged.Store(false)
	x.key, x.keyText = key, append(x.keyText[:0], keyText...)
	s.mu.Lock()
	defer s.mu.Unlock()
	x.prev, x.next = s.ring.prev, &s.ring
	x.prev.next, x.next.prev = x, x
	return x
}

// Purged reports whether the key was purged after AddPending. Any goroutine may call it until End.
func (x *Pending) Purged() bool { return x.purged.Load() }

// End unregisters the response.
func (x *Pending) End() {
	s := &x.zone.pending
	s.mu.Lock()
	x.prev.next, x.next.prev = x.next, x.prev
	s.mu.Unlock()
	s.pool.Put(x)
}

// setKey records the key under which the response will be stored.
func (x *Pending) setKey(key Key) {
	x.zone.pending.mu.Lock()
	defer x.zone.pending.mu.Unlock()
	x.key = key
}

// purgePending marks the matching in-flight responses as purged. It returns their keys, because those being committed
// may already have files.
func (z *Zone) purgePending(match func(*Pending) bool) (keys []Key) {
	s := &z.pending
	s.mu.Lock()
	defer s.mu.Unlock()
	for x := s.ring.next; x != &s.ring; x = x.next {
		if match(x) {
			x.purged.Store(true)
			keys = append(keys, x.key)
		}
	}
	return keys
}
