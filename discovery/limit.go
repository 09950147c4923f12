package discovery

import (
	"sync/atomic"
	"time"
)

// rate describes a token bucket: burst tokens at once, and then one per interval.
type rate struct {
	interval time.Duration
	burst    int
}

// tokenBucket is the state of a rate. The zero value is full.
type tokenBucket struct{ fullAt time.Time }

// availableAt returns when a token can be taken so that spare others remain. The time may be in the past.
func (b *tokenBucket) availableAt(r rate, spare int) time.Time {
	return b.fullAt.Add(-time.Duration(r.burst-1-spare) * r.interval)
}

// reserve takes a token, and returns how long to wait before using it.
func (b *tokenBucket) reserve(r rate) time.Duration {
	b.fullAt = latest(b.fullAt, time.Now())
	wait := max(0, time.Until(b.availableAt(r, 0)))
	b.fullAt = b.fullAt.Add(r.interval)
	return wait
}

// maxSpareSockets is the size of a socketBudget.
const maxSpareSockets = 1024

// socketBudget limits the sockets that only wait for a late DNS response, so that a silent name server cannot use up the descriptors.
type socketBudget struct{ used atomic.Int32 }

// acquire reports whether another socket may wait. If so, release must follow.
func (b *socketBudget) acquire() bool {
	if b.used.Add(1) > maxSpareSockets {
		b.release()
		return false
	}
	return true
}

func (b *socketBudget) release() { b.used.Add(-1) }

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
