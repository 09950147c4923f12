package discovery

import (
	"context"
	"sync"
)

// sharedTable holds values that exist as long as they have a user. The zero value is ready to use.
type sharedTable[K comparable, V any] struct {
	mu    sync.Mutex
	byKey map[K]*sharedValue[V]
}

type sharedValue[V any] struct {
	value  V
	users  int
	cancel context.CancelFunc
}

// acquire returns the value for key, which the caller may use until ctx is done. The first user calls create, whose context is
// canceled after the last user is done.
func (t *sharedTable[K, V]) acquire(ctx context.Context, key K, create func(context.Context) V) V {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byKey[key]
	if s == nil {
		lifetime, cancel := context.WithCancel(context.Background())
		s = &sharedValue[V]{value: create(lifetime), cancel: cancel}
		if t.byKey == nil {
			t.byKey = map[K]*sharedValue[V]{}
		}
		t.byKey[key] = s
	}
	s.users++
	context.AfterFunc(ctx, func() { t.release(key, s) })
	return s.value
}

// find returns the value for key, if it has a user.
func (t *sharedTable[K, V]) find(key K) (value V, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.byKey[key]; s != nil {
		return s.value, true
	}
	return value, false
}

func (t *sharedTable[K, V]) release(key K, s *sharedValue[V]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s.users--
	if s.users == 0 {
		s.cancel()
		delete(t.byKey, key)
	}
}

// values returns all values that have a user.
func (t *sharedTable[K, V]) values() (list []V) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.byKey {
		list = append(list, s.value)
	}
	return list
}
