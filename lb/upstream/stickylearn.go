package upstream

import (
	"crypto/sha256"
	"sync"
	"sync/atomic"
	"time"
)

// SessionKey is the hash of an application session ID. The ID itself is not stored.
type SessionKey [16]byte

// SessionKeyOf returns the key for a session ID.
func SessionKeyOf(id []byte) SessionKey {
	sum := sha256.Sum256(id)
	return SessionKey(sum[:len(SessionKey{})])
}

// LearnedSession maps an application session to a server. Nodes exchange these to synchronize their tables.
type LearnedSession struct {
	Key    SessionKey
	Server ServerID // stable server ID, never 0
	Seen   int64    // last use, in Unix nanoseconds
}

// maxClockAhead is how far another node's clock may be ahead, in nanoseconds.
const maxClockAhead = int64(5 * time.Second)

// sessionSize is the zone memory used by one session, including its index entry.
const sessionSize = 96

// Sessions is a table of learned sessions with an idle timeout and LRU eviction. It is safe for concurrent use. Times
// are Unix nanoseconds.
type Sessions struct {
	mu      sync.Mutex
	timeout int64
	limit   int
	index   map[SessionKey]int32
	lru     sessionLRU
	evicted uint64 // sessions evicted because the table was full
	updates sessionUpdates
	primary atomic.Pointer[PrimarySessions] // see SetPrimary
}

// NewSessions returns an empty table that uses at most about size bytes and keeps sessions for timeout after their last
// use.
func NewSessions(size int64, timeout time.Duration) *Sessions {
	s := &Sessions{index: map[SessionKey]int32{}, lru: newSessionLRU()}
	s.Configure(size, timeout)
	return s
}

// Configure changes the limits. Excess sessions are evicted on the next insert.
func (s *Sessions) Configure(size int64, timeout time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = int(min(max(size/sessionSize, 1), 1<<30))
	s.timeout = int64(timeout)
}

// Find returns the ID of the session's server, or 0 if there is none. It does not count as a use.
func (s *Sessions) Find(key SessionKey, now int64) ServerID {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.index[key]
	if i == 0 || s.isExpired(i, now) {
		return 0
	}
	return s.lru.at(i).Server
}

func (s *Sessions) isExpired(i int32, now int64) bool { return now-s.lru.at(i).Seen > s.timeout }

// Bind records the use of a session on a server. An unknown session is added only if create is set. It reports whether
// the session is new or has moved.
func (s *Sessions) Bind(key SessionKey, server ServerID, create bool, now int64) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.index[key]
	if !create && (i == 0 || s.isExpired(i, now)) {
		return false
	}
	known := i != 0 && s.lru.at(i).Server == server
	i = s.put(i, LearnedSession{Key: key, Server: server, Seen: s.monotonicNow(now)}, 0)
	if e := s.lru.at(i); !known || e.syncedSeen == 0 || e.Seen-e.syncedSeen > s.timeout/2 {
		s.updates.add(e)
	}
	return !known
}

// monotonicNow returns now, or the latest use of any session if that is later. Even after the clock is set back, a
// session in use thus goes to the front of the list, which needs no search.
func (s *Sessions) monotonicNow(now int64) int64 {
	if newest := s.lru.newest(); newest != 0 {
		return max(now, s.lru.at(newest).Seen)
	}
	return now
}

// Merge adds entries from another table; it is fastest if they are in the order of Next. The newer entry for a session
// wins, and on a tie the larger server ID, so tables converge regardless of delivery order. Future timestamps are
// capped at maxClockAhead. Entries without a server are ignored.
func (s *Sessions) Merge(list []LearnedSession, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	near := int32(0)
	for _, l := range list {
		l.Seen = min(l.Seen, now+maxClockAhead)
		i := s.index[l.Key]
		if l.Server == 0 || now-l.Seen > s.timeout || i == 0 && s.tooOld(l.Seen) {
			continue
		}
		if i != 0 {
			if mine := s.lru.at(i); mine.Seen > l.Seen || mine.Seen == l.Seen && mine.Server >= l.Server {
				continue
			}
		}
		near = s.put(i, l, near)
		s.lru.at(near).syncedSeen = l.Seen
	}
}

// tooOld reports whether the table is full and none of its sessions is older than seen.
func (s *Sessions) tooOld(seen int64) bool {
	oldest := s.lru.oldest()
	return len(s.index) >= s.limit && oldest != 0 && seen <= s.lru.at(oldest).Seen
}

// SessionsStatus is a snapshot of a session table.
type SessionsStatus struct {
	Used, Limit    int    // sessions
	Evicted        uint64 // sessions evicted because the table was full
	DroppedUpdates uint64 // changes not sent to other nodes because the update queue was full
	Pending        int    // changes not yet sent to other nodes
}

// Status returns a snapshot of the table.
func (s *Sessions) Status() SessionsStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	return SessionsStatus{Used: len(s.index), Limit: s.limit, Evicted: s.evicted, DroppedUpdates: s.updates.dropped, Pending: len(s.updates.list)}
}

// Expire removes expired sessions and should be called periodically. Lookups ignore expired sessions either way.
func (s *Sessions) Expire(now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := s.lru.oldest(); i != 0 && s.isExpired(i, now); i = s.lru.oldest() {
		s.drop(i)
	}
}

// put stores l and returns its index. i is the session's existing index, or 0. near is an entry at least as new from
// which to search for the list position, or 0.
func (s *Sessions) put(i int32, l LearnedSession, near int32) int32 {
	if i == near {
		near = 0
	}
	if i != 0 {
		s.lru.unlink(i)
	} else {
		for len(s.index) >= s.limit {
			oldest := s.lru.oldest()
			if oldest == near {
				near = 0
			}
			s.drop(oldest)
			s.evicted++
		}
		i = s.lru.alloc()
		s.index[l.Key] = i
	}
	s.lru.at(i).LearnedSession = l
	s.lru.link(i, near)
	return i
}

func (s *Sessions) drop(i int32) {
	delete(s.index, s.lru.at(i).Key)
	s.lru.remove(i)
}
