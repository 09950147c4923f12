package zone

// Count is the number of accepted requests for a key.
type Count struct {
	Key Key
	N   uint32
}

// EnableSync makes the zone record accepted requests for other nodes. wake is called when TakePending has something to
// return; it must not block or call the zone. A nil wake disables recording.
func (z *Requests) EnableSync(wake func()) {
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		if s.wake = wake; wake == nil {
			s.pending = nil
		} else if s.pending == nil {
			s.pending = map[Key]uint32{}
		}
		s.mu.Unlock()
	}
}

// addPending records a request for TakePending. Beyond the shard's key limit, requests are not recorded.
func (s *requestShard) addPending(key Key) {
	if len(s.pending) == 0 {
		s.wake()
	}
	if len(s.pending) < s.limit {
		s.pending[key]++
	}
}

// TakePending appends the counts recorded since the last call to list.
func (z *Requests) TakePending(list []Count) []Count {
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		for key, n := range s.pending {
			list = append(list, Count{key, n})
		}
		clear(s.pending)
		s.mu.Unlock()
	}
	return list
}

// Add counts requests that another node accepted at a given time, whether or not the buckets have room for them. If a
// bucket has been used since, only what would not have drained by then is added.
func (z *Requests) Add(list []Count, rate, at int64) {
	for _, c := range list {
		s := z.lock(&c.Key)
		if b := s.find(&c.Key, rate, at); at >= b.last {
			b.excess, b.last = b.excessAfter(int64(c.N), rate, at), at
		} else {
			b.excess += max(int64(c.N)*1000-rate*(b.last-at)/1000, 0)
		}
		s.mu.Unlock()
	}
}
