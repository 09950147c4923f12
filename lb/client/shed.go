package client

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

const (
	closeOneInNIdleConns = 32 // when descriptors run out, 1/32 of the idle connections are closed at a time

	// shedMinIdleMillis is how long a connection must have been idle before it may be closed to free a file descriptor.
	shedMinIdleMillis = 100
	// firstRequestGraceMillis is how much longer a connection without a response yet must be idle before it is closed
	// to free a file descriptor. Its client treats a close as a failure instead of retrying, and a busy client may be
	// slow to send its request.
	firstRequestGraceMillis = 200

	// shedInterval is the pause after a scan that found nothing to close, since hundreds of calls may come in that time, and
	// after one that aborted requests, which need it to release their resources.
	shedInterval = 10 * time.Millisecond
)

// idleStamp records when a connection became idle, in one atomic word. It is either a wrapping millisecond time with
// flags in the two low bits, or idleStampMarkedForClose. Without idleStampValid, the time only tells one busy period from the next.
type idleStamp int32

const (
	idleStampValid          idleStamp = 1 // flag: the idleStamp holds the time at which the connection became idle
	idleStampNoResponseYet  idleStamp = 2 // flag: the client has had no response yet, so its idle time counts firstRequestGraceMillis less
	idleStampMarkedForClose idleStamp = 4 // Shed has selected the connection to be closed

	idleStampUnused = idleStampValid | idleStampNoResponseYet
)

func toMillis(now int64) int32 { return int32(now / int64(time.Millisecond)) }

// newIdleStamp returns the stamp of a connection that became idle at now. answered reports whether the client has had a
// response.
func newIdleStamp(now int64, answered bool) idleStamp {
	since := idleStamp(toMillis(now)) | idleStampValid | idleStampNoResponseYet
	if answered {
		since &^= idleStampNoResponseYet
	}
	return since
}

// age returns the idle time in milliseconds, minus firstRequestGraceMillis if the client has had no response yet.
func (i idleStamp) age(now int32) int32 {
	if i&idleStampNoResponseYet != 0 {
		return now - int32(i) - firstRequestGraceMillis
	}
	return now - int32(i)
}

// SetIdleSince records that the connection became idle at now, so it may be shed when file descriptors run out.
// answered reports whether the client has had a response.
func (c *Conn) SetIdleSince(now int64, answered bool) {
	c.idleSinceStamp.Store(int32(newIdleStamp(now, answered)))
}

// ClearIdleSince marks the connection as not idle, so that Shed does not close it. It is for a connection that has
// active requests on other goroutines while it waits for input.
func (c *Conn) ClearIdleSince() {
	c.idleSinceStamp.And(^int32(idleStampValid | idleStampMarkedForClose))
}

// MarkPartialRequest records that an incomplete request started arriving at since. Shed may then close the
// connection to free its file descriptor, but wakeups meant for idle connections skip it.
func (c *Conn) MarkPartialRequest(since int64) {
	c.SetIdleSince(since, false)
	c.setState(statePartialRequest)
}

// ShouldShed reports whether Shed selected this connection to be closed and it has received no data since.
func (c *Conn) ShouldShed() bool {
	return idleStamp(c.idleSinceStamp.Load()) == idleStampMarkedForClose && c.CheckIdle() == nil
}

// Shed frees file descriptors by closing some connections: the oldest of those that are idle or have sent only part of a
// request header, or else the slowest clients. It returns the number of connections that are idle or waiting for their
// client, closed or not.
func (s *ConnSet) Shed() (candidates int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := wire.Now()
	if now < s.nextShed {
		return s.numShedCandidates
	}
	var found shedCandidates
	for c := range s.conns {
		state := c.state.Load()
		since := idleStamp(c.idleSinceStamp.Load())
		awaitsRequest := state == stateIdle || state == stateParked || state == statePartialRequest
		if awaitsRequest && since&idleStampValid != 0 {
			found.addIdle(c, since, toMillis(now))
		} else {
			found.addIfWaiting(c)
		}
	}
	s.numShedCandidates = found.numIdle + found.numWaiting
	abortedSlow := found.prefersSlow() && s.abortSlowest(found.slow, closeOneInNSlowConns) > 0
	if abortedSlow || len(found.idle) == 0 {
		if s.numShedCandidates > 0 {
			s.nextShed = now + int64(shedInterval)
		}
		return s.numShedCandidates
	}
	for _, victim := range found.longestIdle() {
		if victim.conn.idleSinceStamp.CompareAndSwap(int32(victim.since), int32(idleStampMarkedForClose)) {
			victim.conn.state.CompareAndSwap(statePartialRequest, stateIdle)
			victim.conn.wake()
		}
	}
	return s.numShedCandidates
}

// shedCandidates is the result of a scan for connections to close.
type shedCandidates struct {
	numIdle int
	idle    []idleConn // those that have been idle for long enough

	numWaiting      int        // connections whose requests are waiting for the client
	slow            []slowConn // those that have waited for long enough
	numSlowRequests int        // the waiting requests of slow
}

type idleConn struct {
	conn  *Conn
	since idleStamp
	age   int32
}

func (f *shedCandidates) addIdle(c *Conn, since idleStamp, nowMillis int32) {
	f.numIdle++
	if age := since.age(nowMillis); age >= shedMinIdleMillis {
		f.idle = append(f.idle, idleConn{conn: c, since: since, age: age})
	}
}

// prefersSlow reports whether to close slow clients rather than idle ones. Closing an idle connection harms nobody, but does
// not help for long if slow clients hold more.
func (f *shedCandidates) prefersSlow() bool { return f.numSlowRequests > len(f.idle) }

// longestIdle returns the idle connections to close now.
func (f *shedCandidates) longestIdle() []idleConn {
	slices.SortFunc(f.idle, func(a, b idleConn) int { return cmp.Compare(b.age, a.age) })
	return f.idle[:min(len(f.idle), (f.numIdle+closeOneInNIdleConns-1)/closeOneInNIdleConns)]
}
