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

// What Conn.rests holds: a time with these as its lowest bits, or unneeded.
const (
	timed    = 1
	awaited  = 2 // see awaitedFor
	unneeded = 4
)

// IdleSince notes that a connection has been idle since now; it may end when descriptors run out. answered: its client has had a reply.
func (c *Conn) IdleSince(now int64, answered bool) {
	rests := int32(now/int64(time.Millisecond)) | timed | awaited
	if answered {
		rests &^= awaited
	}
	c.rests.Store(rests)
}

// Dawdles notes that a request has begun to come at a time, and is not here whole. Like an idle connection this one may end when
// descriptors run out, and for no other reason.
func (c *Conn) Dawdles(since int64) {
	c.IdleSince(since, false)
	c.become(dawdling)
}

// Unneeded tells whether a connection that was woken is to end for the sake of others. One that its client uses again is not.
func (c *Conn) Unneeded() bool { return c.rests.Load() == unneeded && c.Idle() == nil }

// Relieve ends some of the connections that are idle or dawdle, those first that have done so for longest, since descriptors run
// out. It returns how many there are.
func (s *Set) Relieve() (idlers int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	type idler struct {
		c          *Conn
		rests, age int32
	}
	var old []idler
	now := int32(wire.Now() / int64(time.Millisecond))
	if s.young.at == now && s.young.idlers > 0 {
		return s.young.idlers
	}
	for c := range s.conns {
		state, rests := c.state.Load(), c.rests.Load()
		if state != idle && state != parked && state != dawdling || rests&timed == 0 {
			continue
		}
		idlers++
		age := now - rests // which may have wrapped around
		if rests&awaited != 0 {
			age -= awaitedFor
		}
		if age >= relieveAge {
			old = append(old, idler{c, rests, age})
		}
	}
	if len(old) == 0 {
		s.young.at, s.young.idlers = now, idlers
	}
	slices.SortFunc(old, func(a, b idler) int { return int(b.age - a.age) })
	for _, one := range old[:min(len(old), (idlers+relievePart-1)/relievePart)] {
		if one.c.rests.CompareAndSwap(one.rests, unneeded) {
			one.c.state.CompareAndSwap(dawdling, idle)
			one.c.wake()
		}
	}
	return idlers
}
