package wire

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MinTransferRate is the rate, in bytes per second and waiting request, below which a peer falls behind.
	MinTransferRate = 16 << 10
	// lagResetGap is how long nothing must wait for a peer before its earlier lag is forgotten.
	lagResetGap = 100 * time.Millisecond
)

// A WaitMeter measures how far the peer of a connection is behind MinTransferRate while requests wait for it to send or
// accept data. Its lag grows with the time that each request waits, and shrinks with the data transferred. A peer
// therefore cannot hide a stall by trickling bytes, or by keeping one of many requests busy.
//
// The zero value is ready to use, and all methods are safe for concurrent use.
type WaitMeter struct {
	waiters      atomic.Int32 // changed only with mu held
	unackedBytes atomic.Int32 // of a Socket whose write is blocked, when last checked

	mu        sync.Mutex
	lag       time.Duration
	updatedAt int64 // from Now
}

// BeginWait records that a request starts waiting for the peer.
func (m *WaitMeter) BeginWait() { m.update(1, 0) }

// EndWait ends a wait during which n bytes were transferred.
func (m *WaitMeter) EndWait(n int) { m.update(-1, n) }

// AddProgress records n bytes that no EndWait reports.
func (m *WaitMeter) AddProgress(n int) { m.update(0, n) }

// Lag returns the peer's lag and the number of waiting requests. Both are 0 if nothing waits, or if m is nil.
func (m *WaitMeter) Lag() (lag time.Duration, waiters int) {
	if m == nil || m.waiters.Load() == 0 {
		return 0, 0
	}
	return m.update(0, 0)
}

func (m *WaitMeter) update(newWaiters int32, transferred int) (lag time.Duration, waiters int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := Now()
	elapsed := time.Duration(now - m.updatedAt)
	m.updatedAt = now
	if n := m.waiters.Load(); n > 0 {
		m.lag += time.Duration(n) * elapsed
	} else if elapsed >= lagResetGap {
		m.lag = 0
	}
	m.lag = max(m.lag-time.Duration(transferred)*(time.Second/MinTransferRate), 0)
	return m.lag, int(m.waiters.Add(newWaiters))
}

// WaitMeter returns the meter of the socket's peer. Blocked writes are recorded automatically. Reads are up to the
// caller, who knows whether the peer owes any data.
func (s *Socket) WaitMeter() *WaitMeter {
	if s.waitMeter.Load() == nil {
		s.waitMeter.CompareAndSwap(nil, &WaitMeter{})
	}
	return s.waitMeter.Load()
}

// PeerLag is like WaitMeter().Lag(), but does not allocate a meter.
func (s *Socket) PeerLag() (lag time.Duration, waiters int) { return s.waitMeter.Load().Lag() }

// RecordAckedBytes records what the peer has received since a write became blocked. The kernel resumes that write only
// when a third of the send buffer is free, which can take a steady reader many seconds.
func (s *Socket) RecordAckedBytes() {
	m := s.waitMeter.Load()
	if m == nil {
		return
	}
	before := m.unackedBytes.Load()
	if before == 0 {
		return
	}
	now := int32(s.UnackedBytes())
	if now < before && m.unackedBytes.CompareAndSwap(before, now) {
		m.AddProgress(int(before - now))
	}
}

// beginWriteWait records that a write is blocked.
func (s *Socket) beginWriteWait() {
	m := s.WaitMeter()
	m.unackedBytes.Store(int32(s.UnackedBytes()))
	m.BeginWait()
}

// endWriteWait records that a blocked write has returned after n bytes.
func (s *Socket) endWriteWait(n int) {
	m := s.WaitMeter()
	m.unackedBytes.Store(0)
	m.EndWait(n)
}
