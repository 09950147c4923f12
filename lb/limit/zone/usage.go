package zone

// Usage describes how full a zone is.
type Usage struct {
	Keys    int
	KeySize int // bytes of the configured size per key
	Pending int // keys with counts not yet sent to other nodes
}

// Usage returns how full the zone is.
func (z *Requests) Usage() Usage {
	u := Usage{KeySize: requestSize}
	for i := range z.shards {
		s := &z.shards[i]
		s.mu.Lock()
		u.Keys += len(s.index)
		u.Pending += len(s.pending)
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
