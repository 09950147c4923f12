package upstream

import "slices"

// PrimarySessions is the authoritative table of a zone, kept by another process during an upgrade.
type PrimarySessions interface {
	// Find looks a session up and records its use. cached says that the caller has an entry to fall back on.
	Find(key SessionKey, cached bool) (LearnedSession, bool)
	// Put stores a session. changed says that it is new or has moved to another server.
	Put(l LearnedSession, changed bool)
}

// SetPrimary makes the table a read-through, write-through cache of p. With nil it is authoritative again.
func (s *Sessions) SetPrimary(p PrimarySessions) {
	if p == nil {
		s.primary.Store(nil)
		return
	}
	s.primary.Store(&p)
}

// Since returns the sessions that were used at or after a time, newest first.
func (s *Sessions) Since(t int64) (list []LearnedSession) {
	var at Cursor
	for {
		page := s.Next(&at, UpdateBatchSize)
		if i := slices.IndexFunc(page, func(l LearnedSession) bool { return l.Seen < t }); i >= 0 {
			page = page[:i]
		}
		if list = append(list, page...); len(page) < UpdateBatchSize {
			return list
		}
	}
}

// Import merges sessions that another process of this node has learned, and queues them for the other nodes.
func (s *Sessions) Import(list []LearnedSession, now int64) { s.Load(saveSessions(list), 0, now) }

// IsReplica reports whether learned sessions are written through to another process.
func (p *Pool) IsReplica() bool {
	return p.sticky.Sessions != nil && p.sticky.Sessions.primary.Load() != nil
}

// writeThrough passes a session to the primary, if there is one. It must follow the local write: then a concurrent SetPrimary
// either is seen here, or its caller finds the session in the table.
func (s *Sessions) writeThrough(key SessionKey, changed bool, now int64) {
	if p := s.primary.Load(); p != nil {
		if l, ok := s.Get(key, now); ok {
			(*p).Put(l, changed)
		}
	}
}
