package zone

// Count is how many requests of a key were let in.
type Count struct {
	Key Key
	N   uint32
}

// Share has the zone note what other zones that count together with it are to
// hear. wake is told when there is something to be fetched by News; it must not
// wait nor call the zone. nil: nobody is to hear.
func (z *Requests) Share(wake func()) {
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		if s.wake = wake; wake == nil {
			s.news = nil
		} else if s.news == nil {
			s.news = map[Key]uint32{}
		}
		s.mu.Unlock()
	}
}

// note keeps a request for News. Beyond a number of keys others do not hear.
func (s *requestShard) note(key Key) {
	if len(s.news) == 0 {
		s.wake()
	}
	if len(s.news) < s.limit {
		s.news[key]++
	}
}

// News appends to list what was let in since it was asked last.
func (z *Requests) News(list []Count) []Count {
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		for key, n := range s.news {
			list = append(list, Count{key, n})
		}
		clear(s.news)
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
			b.excess, b.last = b.with(int64(c.N), rate, at), at
		} else {
			b.excess += max(int64(c.N)*1000-rate*(b.last-at)/1000, 0)
		}
		s.mu.Unlock()
	}
}
