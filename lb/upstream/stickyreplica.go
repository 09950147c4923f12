package upstream

import "slices"

// PrimarySessionTable gives access to the authoritative table of learned sticky sessions while, during a binary
// upgrade, another weir process on this node holds it.
type PrimarySessionTable interface {
	// Find looks a session up and records its use. cached is true if the caller has a local copy of the session to fall
	// back on.
	Find(key SessionKey, cached bool) (LearnedSession, bool)
	// Put stores a session. changed says that it is new or has moved to another server.
	Put(l LearnedSession, changed bool)
}

// SetPrimary makes this session table a read-through, write-through cache of p, the table of another weir process
// during a binary upgrade. A nil p makes this table authoritative again.
func (s *SessionTable) SetPrimary(p PrimarySessionTable) {
	if p == nil {
		s.otherProcessTable.Store(nil)
		return
	}
	s.otherProcessTable.Store(&p)
}

// UsedSince returns the sessions that were used at or after a time, newest first.
func (s *SessionTable) UsedSince(t int64) (list []LearnedSession) {
	var at SessionCursor
	for {
		page := s.NextPage(&at, UpdateBatchSize)
		if i := slices.IndexFunc(page, func(l LearnedSession) bool { return l.Seen < t }); i >= 0 {
			page = page[:i]
		}
		list = append(list, page...)
		if len(page) < UpdateBatchSize {
			return list
		}
	}
}

// Import merges sessions that another process of this node has learned, and queues them for the other nodes.
func (s *SessionTable) Import(list []LearnedSession, now int64) { s.Load(encodeSessions(list), 0, now) }

// IsSessionTableReplica reports whether, during a binary upgrade, another weir process holds the authoritative `sticky
// learn` table, so that sessions learned here are also written to it.
func (p *Pool) IsSessionTableReplica() bool {
	return p.sticky.Sessions != nil && p.sticky.Sessions.otherProcessTable.Load() != nil
}

// writeThroughToPrimary sends a session to the authoritative table, if another process holds it during a binary
// upgrade. Call it after the local write, so that a concurrent SetPrimary cannot lose the session: either this call
// sees the new primary table, or SetPrimary's caller finds the session in the local one.
func (s *SessionTable) writeThroughToPrimary(key SessionKey, changed bool, now int64) {
	if p := s.otherProcessTable.Load(); p != nil {
		if l, ok := s.Get(key, now); ok {
			(*p).Put(l, changed)
		}
	}
}
