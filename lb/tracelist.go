package lb

import (
	"hash/maphash"
	"slices"
	"sync/atomic"
)

// traceGroup is a hash of what similar requests have in common: the cause of a failure, or else the path and the server.
type traceGroup uint64

var traceGroupSeed = maphash.MakeSeed()

// traceList holds recent traces. It prefers rare groups when it has to choose, so that one flood does not hide another problem.
type traceList struct {
	admitted          atomic.Int64     // the current second in the upper 32 bits, and the number of its traces in the lower ones
	lastSecondByGroup [16]atomic.Int64 // the last second in which a group with this hash has passed the limit

	entries    []*traceEntry // oldest first; guarded by traceBuffer.mu, like groupSizes
	groupSizes map[traceGroup]int
}

// admit applies a rate limit without a lock. Beyond the limit, it still admits one request of each of a few groups. second is positive.
func (l *traceList) admit(second, limit int64, group traceGroup) bool {
	for {
		old := l.admitted.Load()
		next := max(old, second<<32) + 1
		if int64(uint32(next)) > limit {
			break
		}
		if l.admitted.CompareAndSwap(old, next) {
			return true
		}
	}
	hash := maphash.Comparable(traceGroupSeed, uint64(group)+uint64(second)) // two groups do not collide for long
	last := &l.lastSecondByGroup[hash%uint64(len(l.lastSecondByGroup))]
	return last.Load() < second && last.Swap(second) < second
}

func (l *traceList) push(e *traceEntry) {
	if l.groupSizes == nil {
		l.groupSizes = map[traceGroup]int{}
	}
	l.groupSizes[e.group]++
	l.entries = append(l.entries, e)
}

// trim drops the oldest entries beyond capacity. It spares those of rare groups, as long as they fill less than half of the list.
func (l *traceList) trim(capacity int) {
	const maxRareGroupSize, maxSpared = 3, 50
	isFrequent := func(e *traceEntry) bool { return l.groupSizes[e.group] > maxRareGroupSize }
	for len(l.entries) > capacity {
		i := max(slices.IndexFunc(l.entries[:min(capacity/2, maxSpared)], isFrequent), 0)
		group := l.entries[i].group
		l.groupSizes[group]--
		if l.groupSizes[group] == 0 {
			delete(l.groupSizes, group)
		}
		copy(l.entries[1:], l.entries[:i])
		l.entries[0] = nil
		l.entries = l.entries[1:]
	}
}
