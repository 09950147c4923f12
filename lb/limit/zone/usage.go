package zone

// Usage describes how full a zone is.
type Usage struct {
	Keys    int
	KeySize int // bytes of the configured size that one key takes
	Pending int // keys with counts that the other nodes have not been sent yet
}

// Usage returns how full the zone is.
func (z *Requests) Usage() Usage {
	u := Usage{KeySize: requestSize}
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		u.Keys += len(s.index)
		u.Pending += len(s.news)
		s.mu.Unlock()
	}
	return u
}

// Usage returns how full the zone is.
func (z *Connections) Usage() Usage {
	u := Usage{KeySize: connectionSize}
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		u.Keys += len(s.counts)
		s.mu.Unlock()
	}
	return u
}
