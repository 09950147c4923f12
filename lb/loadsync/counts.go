package loadsync

import "time"

// setCounts stores a member's counts, and schedules their totals for the others.
func (mz *memberZone) setCounts(list []Count, pause time.Duration) {
	if len(list) == 0 {
		return
	}
	z := mz.zone
	for _, c := range list {
		n := max(0, c.N)
		Count{Key: c.Key, N: z.totals[c.Key] + n - mz.counts[c.Key]}.StoreIn(z.totals)
		Count{Key: c.Key, N: n}.StoreIn(mz.counts)
	}
	for _, other := range z.members {
		if other == mz || !other.member.isConnected() {
			continue
		}
		for _, c := range list {
			other.markCountChanged(c.Key)
		}
		other.schedule(pause)
	}
}

// StoreIn sets the count in a map that holds no zeros.
func (c Count) StoreIn(counts map[Key]int64) {
	if c.N == 0 {
		delete(counts, c.Key)
	} else {
		counts[c.Key] = c.N
	}
}

func (mz *memberZone) markCountChanged(key Key) {
	if mz.changedCounts == nil {
		mz.changedCounts = map[Key]struct{}{}
	}
	mz.changedCounts[key] = struct{}{}
}

// takeCounts returns the changed totals, without the member's own part.
func (mz *memberZone) takeCounts() []Count {
	list := make([]Count, 0, len(mz.changedCounts))
	for key := range mz.changedCounts {
		list = append(list, Count{Key: key, N: mz.zone.totals[key] - mz.counts[key]})
	}
	mz.changedCounts = nil // iterating over a cleared map takes as long as at its largest size
	return list
}
