package zone

// KeyRequestCount is the number of accepted requests for a key.
type KeyRequestCount struct {
	Key Key
	N   uint32
}

// EnableSync makes the zone record accepted requests for other nodes. wake is called when TakeUnsynced has something to
// return; it must not block or call the zone. A nil wake disables recording.
func (z *LeakyBuckets) EnableSync(wake func()) {
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		s.notifyUnsynced = wake
		if wake == nil {
			s.unsyncedCounts = nil
		} else if s.unsyncedCounts == nil {
			s.unsyncedCounts = map[Key]uint32{}
		}
		s.mu.Unlock()
	}
}

// recordUnsynced counts an accepted request that has yet to be sent to the other nodes. Beyond the shard's key limit,
// requests are not recorded.
func (s *requestShard) recordUnsynced(key Key) {
	if len(s.unsyncedCounts) == 0 {
		s.notifyUnsynced()
	}
	if len(s.unsyncedCounts) < s.maxKeys {
		s.unsyncedCounts[key]++
	}
}

// TakeUnsynced appends to list the per-key counts of requests accepted since the last call, for sending to the other
// nodes.
func (z *LeakyBuckets) TakeUnsynced(list []KeyRequestCount) []KeyRequestCount {
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		for key, n := range s.unsyncedCounts {
			list = append(list, KeyRequestCount{key, n})
		}
		clear(s.unsyncedCounts)
		s.mu.Unlock()
	}
	return list
}

// AddRemoteCounts counts requests that another node accepted at time at, even if they exceed the burst. If a bucket was
// updated later than at, the amount that would have leaked out in between is not added.
func (z *LeakyBuckets) AddRemoteCounts(list []KeyRequestCount, rate, at int64) {
	for _, c := range list {
		z.addRemoteCount(c, rate, at)
	}
}

func (z *LeakyBuckets) addRemoteCount(c KeyRequestCount, rate, at int64) {
	s := z.lockShard(&c.Key)
	defer s.mu.Unlock()
	if b := s.findOrCreateBucket(&c.Key, rate, at); at >= b.updatedMillis {
		b.excess = b.excessAfterRequests(int64(c.N), rate, at)
		b.updatedMillis = at
	} else {
		b.excess += max(int64(c.N)*1000-leaked(rate, b.updatedMillis-at), 0)
	}
}
