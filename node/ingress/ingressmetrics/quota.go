package ingressmetrics

import "sync/atomic"

const (
	// reservedLabelSets is the number of basic label sets that each Ingress can have, whatever the others use.
	reservedLabelSets = 20
	// ingressShareDivisor limits an Ingress to that fraction of the pool.
	ingressShareDivisor = 10
)

// pool counts the label sets that all Ingresses share.
type pool struct {
	size int64
	used atomic.Int64
}

// namespaceUsage counts what a namespace has taken from the pool.
type namespaceUsage struct {
	used    atomic.Int64
	version uint32
}

// quota counts the label sets of an Ingress. A namespace gets no more of the pool than remains free, so it cannot exhaust it.
type quota struct {
	pool             *pool
	namespace        *namespaceUsage
	reserved, shared int64
}

// acquire reports whether the Ingress may have another label set, and whether that is from the pool.
func (q *quota) acquire(isBasic bool) (isShared, ok bool) {
	if isBasic && q.reserved < reservedLabelSets {
		q.reserved++
		return false, true
	}
	for {
		used := q.pool.used.Load()
		if q.shared*ingressShareDivisor >= q.pool.size || q.namespace.used.Load() >= q.pool.size-used {
			return false, false
		}
		if q.pool.used.CompareAndSwap(used, used+1) {
			q.namespace.used.Add(1)
			q.shared++
			return true, true
		}
	}
}

func (q *quota) release(isShared bool) {
	if !isShared {
		q.reserved--
		return
	}
	q.shared--
	q.namespace.used.Add(-1)
	q.pool.used.Add(-1)
}
