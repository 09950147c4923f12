package client

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

const (
	relievePart = 32 // of the idle connections end at a time

	// relieveAge is for how many milliseconds they have been idle at least.
	relieveAge = 100
	// awaitedFor is for how many more one is spared whose client has had no reply yet: that client takes the end for a failure,
	// where others ask again, and a busy one may be late with its request.
	awaitedFor = 200
)

// idleness is since when a connection has been idle, in one word that others may read and swap: milliseconds, which wrap around, with
// the lowest two bits given up for these flags; or unneeded.
type idleness int32

const (
	timed    idleness = 1 // it holds a time
	awaited  idleness = 2 // see awaitedFor
	unneeded idleness = 4 // it is to end for the sake of others
)

// age is for how many milliseconds it counts as idle.
func (i idleness) age(now int32) int32 {
	if i&awaited != 0 {
		return now - int32(i) - awaitedFor
	}
	return now - int32(i)
}

// IdleSince notes that a connection has been idle since now; it may end when descriptors run out. answered: its client has had a reply.
func (c *Conn) IdleSince(now int64, answered bool) {
	since := idleness(now/int64(time.Millisecond)) | timed | awaited
	if answered {
		since &^= awaited
	}
	c.idleness.Store(int32(since))
}

// NotIdle takes IdleSince back, for a connection whose goroutine waits while others serve its requests.
func (c *Conn) NotIdle() { c.idleness.Store(0) }

// MarkPartial notes that a request has begun to come at a time, and is not here whole. Like an idle connection this one may end when
// descriptors run out, and for no other reason.
func (c *Conn) MarkPartial(since int64) {
	c.IdleSince(since, false)
	c.become(partial)
}

// Unneeded tells whether a connection that was woken is to end for the sake of others. One that its client uses again is not.
func (c *Conn) Unneeded() bool {
	return idleness(c.idleness.Load()) == unneeded && c.CheckIdle() == nil
}

// Relieve ends some of the connections that are idle or partial, those first that have been so for longest, since descriptors run
// out. It returns how many there are.
func (s *Set) Relieve() (idlers int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	type idler struct {
		c     *Conn
		since idleness
	}
	var old []idler
	now := int32(wire.Now() / int64(time.Millisecond))
	if s.young.at == now && s.young.idlers > 0 {
		return s.young.idlers
	}
	for c := range s.conns {
		state, since := c.state.Load(), idleness(c.idleness.Load())
		if state != idle && state != parked && state != partial || since&timed == 0 {
			continue
		}
		idlers++
		if since.age(now) >= relieveAge {
			old = append(old, idler{c, since})
		}
	}
	if len(old) == 0 {
		s.young.at, s.young.idlers = now, idlers
	}
	slices.SortFunc(old, func(a, b idler) int { return int(b.since.age(now) - a.since.age(now)) })
	for _, one := range old[:min(len(old), (idlers+relievePart-1)/relievePart)] {
		if one.c.idleness.CompareAndSwap(int32(one.since), int32(unneeded)) {
			one.c.state.CompareAndSwap(partial, idle)
			one.c.wake()
		}
	}
	return idlers
}
