package client

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/wire"
)

// QUIC connections have no descriptors, so the open file limit does not bound them. They share a memory budget instead,
// in which each connection and each request counts with a fixed estimate.
const (
	// QUICConnMemory is the estimate for a connection, in bytes. An idle one takes less than half of it. The rest is for the
	// streams that its client can open before any is served.
	QUICConnMemory    = 128 << 10
	quicRequestMemory = 32 << 10

	quicReserveDivisor = 8 // the last eighth of the budget is for new clients, so that they need not wait for shedding
)

// quicBudget is the estimated memory of all QUIC connections and its limit, in bytes.
type quicBudget struct {
	used      atomic.Int64
	limit     atomic.Int64 // 0 means no limit
	lowMemory atomic.Bool  // see SetLowMemory
	reached   atomic.Bool  // shedding was necessary since the last call of CheckQUICBudget
	nextShed  atomic.Int64 // earliest time of the next scan for connections to close, from wire.Now
}

// SetQUICBudget limits the estimated memory of QUIC connections and their requests, in bytes.
func (s *ConnSet) SetQUICBudget(limit int64) { s.quicBudget.limit.Store(limit) }

// SetLowMemory makes the QUIC budget count as exhausted while the process is short of memory, whatever the estimates say.
func (s *ConnSet) SetLowMemory(low bool) { s.quicBudget.lowMemory.Store(low) }

// HasQUICCapacity reports whether the budget allows another QUIC connection or request, with or without its reserve. If only
// that is left, some idle or slow QUIC connections are closed.
func (s *ConnSet) HasQUICCapacity(useReserve bool) bool {
	b := &s.quicBudget
	if b.lowMemory.Load() {
		s.shedQUIC()
		return false
	}
	limit := b.limit.Load()
	unreserved := limit - limit/quicReserveDivisor
	if limit == 0 || b.used.Load() < unreserved {
		return true
	}
	b.reached.Store(true)
	s.shedQUIC()
	if useReserve {
		return b.used.Load() < limit
	}
	return b.used.Load() < unreserved
}

// CheckQUICBudget sheds connections as HasQUICCapacity does, and reports whether the budget was nearly used up since the
// previous call.
func (s *ConnSet) CheckQUICBudget() (reached bool) {
	s.HasQUICCapacity(false)
	return s.quicBudget.reached.Swap(false)
}

// shedQUIC closes some idle or slow QUIC connections, at most once per shedInterval.
func (s *ConnSet) shedQUIC() {
	now := wire.Now()
	next := s.quicBudget.nextShed.Load()
	if now < next || !s.quicBudget.nextShed.CompareAndSwap(next, now+int64(shedInterval)) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var found shedCandidates
	for c, q := range s.quicConns {
		found.addIfWaiting(c)
		if idleTime, answered, idle := q.controller.IdleTime(); idle && q.inBudget {
			found.addIdle(c, newIdleStamp(now-int64(idleTime), answered), toMillis(now))
		}
	}
	if found.prefersSlow() && s.abortSlowest(found.slow, closeOneInNSlowConns) > 0 {
		return
	}
	for _, victim := range found.longestIdle() {
		q := s.quicConns[victim.conn]
		s.releaseQUICConnMemory(q)
		q.controller.CloseIdle()
	}
}

// abortLargestQUICConns aborts some of the connections whose unread data alone exceeds their estimate, and returns how many.
// Flow control allows each of them several megabytes. s.mu must be held.
func (s *ConnSet) abortLargestQUICConns() int {
	type largeConn struct {
		conn   *Conn
		unread int64
	}
	var large []largeConn
	for c, q := range s.quicConns {
		if unread := q.controller.UnreadBytes(); unread > QUICConnMemory {
			large = append(large, largeConn{conn: c, unread: unread})
		}
	}
	slices.SortFunc(large, func(a, b largeConn) int { return cmp.Compare(b.unread, a.unread) })
	victims := large[:(len(large)+closeOneInNConnsForMemory-1)/closeOneInNConnsForMemory]
	for _, victim := range victims {
		s.abort(victim.conn)
	}
	return len(victims)
}

// MarkQUICEstablished counts a connection that AddQUIC has registered toward the budget. Call it after the handshake, so
// that packets with forged addresses cannot displace real clients.
func (c *Conn) MarkQUICEstablished() {
	s := c.set
	s.mu.Lock()
	defer s.mu.Unlock()
	s.quicConns[c].inBudget = true
	s.quicBudget.used.Add(QUICConnMemory)
}

// releaseQUICConnMemory removes a connection that is closed or about to close from the budget. s.mu must be held.
func (s *ConnSet) releaseQUICConnMemory(q *quicConn) {
	if q.inBudget {
		q.inBudget = false
		s.quicBudget.used.Add(-QUICConnMemory)
	}
}

// BeginQUICRequest counts a request toward the budget until EndQUICRequest.
func (s *ConnSet) BeginQUICRequest() { s.quicBudget.used.Add(quicRequestMemory) }

// EndQUICRequest undoes BeginQUICRequest.
func (s *ConnSet) EndQUICRequest() { s.quicBudget.used.Add(-quicRequestMemory) }
