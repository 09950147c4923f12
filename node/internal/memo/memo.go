// Package memo lets callers share a recent result of a costly function.
package memo

import (
	"time"

	"github.com/weir-lb/weir/internal/task"
)

// Value holds the latest result. The zero value is empty. It is safe for concurrent use.
type Value[T any] struct {
	mu         task.SlowMutex // held while computing, so that concurrent callers share the result
	value      T
	computedAt time.Time
}

// Get returns the latest result, after replacing it with that of compute if it is maxAge old or older. Callers must not modify it.
func (v *Value[T]) Get(maxAge time.Duration, compute func() T) T {
	v.mu.Lock()
	defer v.mu.Unlock()
	if time.Since(v.computedAt) >= maxAge {
		v.value = compute()
		v.computedAt = time.Now()
	}
	return v.value
}
