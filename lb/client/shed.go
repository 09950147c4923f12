package client

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

const (
	shedDivisor = 32 // 1/32 of the idle connections are shed at a time

	// shedMinIdleMillis is how long a connection must have been idle to be shed.
	shedMinIdleMillis = 100
	// firstRequestGraceMillis is extra time for a connection that has had no response yet. Its client treats a close as
	// a failure instead of retrying, and a busy client may be slow to send its request.
	firstRequestGraceMillis = 200
)

// idleStamp records when a connection became idle, in one atomic word. It is either a wrapping millisecond time with
// flags in the two low bits, or stampShed.
type idleStamp int32

const (
	stampValid      idleStamp = 1 // holds a time
	stampUnanswered idleStamp = 2 // see firstRequestGraceMillis
	stampShed       idleStamp = 4 // selected for shedding
)

// age returns the idle time in milliseconds, minus any grace period.
func (i idleStamp) age(now int32) int32 {
	if i&stampUnanswered != 0 {
		return now - int32(i) - firstRequestGraceMillis
	}
	return now - int32(i)
}

// SetIdleSince records that the connection became idle at now, so it may be shed when file descriptors run out.
// answered reports whether the client has had a response.
func (c *Conn) SetIdleSince(now int64, answered bool) {
	since := idleStamp(now/int64(time.Millisecond)) | stampValid | stampUnanswered
	if answered {
		since &^= stampUnanswered
	}
	c.idleStamp.Store(int32(since))
}

// ClearIdleSince undoes SetIdleSince, for a connection whose reader waits while other goroutines serve its requests.
func (c *Conn) ClearIdleSince() { c.idleStamp.Store(0) }

// MarkPartial records that an incomplete request started arriving at since. Like an idle connection, it may be shed
// when file descriptors run out, but nothing else wakes it.
func (c *Conn) MarkPartial(since int64) {
	c.SetIdleSince(since, false)
	c.setState(statePartial)
}

// ShouldShed reports whether a woken connection was selected for shedding and has received no data since.
func (c *Conn) ShouldShed() bool {
	return idleStamp(c.idleStamp.Load()) == stampShed && c.CheckIdle() == nil
}

// ShedIdle closes some idle or partial connections, oldest first, to free file descriptors. It returns the total number
// of such connections.
func (s *Set) ShedIdle() (idleCount int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	type idler struct {
		c     *Conn
		since idleStamp
	}
	var old []idler
	now := int32(wire.Now() / int64(time.Millisecond))
	if s.noneToShed.at == now && s.noneToShed.idleCount > 0 {
		return s.noneToShed.idleCount
	}
	for c := range s.conns {
		state, since := c.state.Load(), idleStamp(c.idleStamp.Load())
		if state != stateIdle && state != stateParked && state != statePartial || since&stampValid == 0 {
			continue
		}
		idleCount++
		if since.age(now) >= shedMinIdleMillis {
			old = append(old, idler{c, since})
		}
	}
	if len(old) == 0 {
		s.noneToShed.at, s.noneToShed.idleCount = now, idleCount
	}
	slices.SortFunc(old, func(a, b idler) int { return int(b.since.age(now) - a.since.age(now)) })
	for _, victim := range old[:min(len(old), (idleCount+shedDivisor-1)/shedDivisor)] {
		if victim.c.idleStamp.CompareAndSwap(int32(victim.since), int32(stampShed)) {
			victim.c.state.CompareAndSwap(statePartial, stateIdle)
			victim.c.wake()
		}
	}
	return idleCount
}
