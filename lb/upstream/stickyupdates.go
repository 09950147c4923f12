package upstream

// UpdateBatchSize is the number of sessions sent to other nodes at once (32 KiB).
const UpdateBatchSize = 1024

// maxPendingUpdates limits the number of unsent updates.
const maxPendingUpdates = 64 * UpdateBatchSize

// sessionUpdates queues a table's changes for other nodes. It is guarded by the table's lock.
type sessionUpdates struct {
	wake    func(waiting int) // nil if updates are not tracked
	list    []LearnedSession  // in order of last use
	dropped uint64            // updates lost because the queue was full
}

// add queues the current state of a session.
func (n *sessionUpdates) add(e *sessionEntry) {
	switch {
	case n.wake == nil:
		return
	case len(n.list) == maxPendingUpdates:
		n.dropped++ // the session's next use queues it again
		return
	}
	n.list = append(n.list, e.LearnedSession)
	e.syncedSeen = e.Seen
	if len(n.list) == 1 || len(n.list) == UpdateBatchSize {
		n.wake(len(n.list))
	}
}

// TrackUpdates makes the table queue changes for other nodes: new sessions, moved sessions, and a refresh every half
// timeout for sessions in use. wake is called when TakeUpdates has something to return, and again when a full batch is
// ready. It must not block or call the table. A nil wake disables tracking.
func (s *Sessions) TrackUpdates(wake func(waiting int)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.updates.wake = wake; wake == nil {
		s.updates.list = nil
	}
}

// TakeUpdates returns the changes queued since the last call. The table reuses spare as its next buffer.
func (s *Sessions) TakeUpdates(spare []LearnedSession) []LearnedSession {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := s.updates.list
	s.updates.list = spare[:0]
	return list
}

// Get returns the entry for a session, unless it is missing or expired.
func (s *Sessions) Get(key SessionKey, now int64) (LearnedSession, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.index[key]
	if i == 0 || s.isExpired(i, now) {
		return LearnedSession{}, false
	}
	return s.lru.at(i).LearnedSession, true
}

// Cursor is a position for reading a table in pages. The zero value is the start.
type Cursor struct {
	at   int32
	last LearnedSession
}

// Next returns up to n more sessions, newest first, or none at the end. The table is locked for only one page at a
// time. Sessions used during the scan may be missed; they are reported as updates.
func (s *Sessions) Next(p *Cursor, n int) []LearnedSession {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []LearnedSession
	for i := s.lru.resume(p); i != 0 && len(list) < n; i = s.lru.at(i).next {
		p.at, p.last = i, s.lru.at(i).LearnedSession
		list = append(list, p.last)
	}
	return list
}

// resume returns the index at which p continues, or 0 at the end.
func (o *sessionLRU) resume(p *Cursor) int32 {
	switch {
	case p.at == 0:
		return o.newest()
	case o.at(p.at).LearnedSession == p.last:
		return o.at(p.at).next
	}
	i := o.newest() // the last entry was used or removed in the meantime
	for i != 0 && o.at(i).Seen > p.last.Seen {
		i = o.at(i).next
	}
	return i
}
