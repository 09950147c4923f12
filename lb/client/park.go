package client

import (
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

// parkState holds the resources of an idle connection that waits without a goroutine. It is reused each time the
// connection is parked.
type parkState struct {
	mu      sync.Mutex // held by Conn.Park, so that the connection cannot resume before Park returns
	watcher *wire.IdleWatcher
	watch   wire.IdleWatch
	resumer Resumer
	timer   *time.Timer // fires at the read deadline; nil until one is needed
}

// A Resumer continues to serve a parked connection. Unlike a method value, it can be passed without an allocation.
type Resumer interface{ Resume() }

// Park lets an idle connection wait without a goroutine, whose stack would be most of its memory. If it returns true,
// the caller must stop using c; r.Resume runs on another goroutine when data arrives, the read times out or c is woken,
// and occasionally for no reason. It returns false if c was just woken or cannot be watched, and the caller keeps serving it.
// The caller must have read all available data; see wire.IdleWatcher.Arm.
func (c *Conn) Park(watcher *wire.IdleWatcher, r Resumer) bool {
	if c.parkState == nil {
		c.parkState = &parkState{watcher: watcher, watch: wire.IdleWatch{OnReadable: c.unpark}}
	}
	p := c.parkState
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resumer = r
	if !c.state.CompareAndSwap(stateIdle, stateParked) {
		return false
	}
	if watcher.Arm(&c.Socket, &p.watch) != nil { // fails if the kernel is out of memory
		// Undo the park; if the swap fails, a concurrent wake is already resuming c, so report it as parked.
		return !c.state.CompareAndSwap(stateParked, stateIdle)
	}
	switch end := c.ReadDeadline(); {
	case end == 0:
	case p.timer == nil:
		p.timer = time.AfterFunc(time.Duration(end-wire.Now()), func() { c.unpark() })
	default:
		p.timer.Reset(time.Duration(end - wire.Now()))
	}
	return true
}

// unpark resumes a parked (idle, goroutine-less) connection on a worker goroutine, and reports whether it was parked.
// A late call is harmless: it only ends a later park early.
func (c *Conn) unpark() bool {
	if !c.state.CompareAndSwap(stateParked, stateIdle) {
		return false
	}
	c.set.dispatch(connTask{parkedConn: c})
	return true
}

// resume continues serving an idle connection that waited without a goroutine (see Park), on its new goroutine.
func (c *Conn) resume() {
	p := c.parkState
	p.mu.Lock() // wait for Park to finish
	r := p.resumer
	p.mu.Unlock()
	c.SkipPollerOnce()
	r.Resume()
}

// releaseParkState drops the references that the idle watcher and the read deadline timer hold to a closed connection.
func (c *Conn) releaseParkState() {
	if p := c.parkState; p != nil {
		p.watcher.Forget(&c.Socket, &p.watch)
		if p.timer != nil {
			p.timer.Stop()
		}
	}
}

// minConnsToParkImmediately is the number of open connections at which idle ones give up their goroutines without delay,
// because their stacks and buffers no longer fit in the CPU caches.
const minConnsToParkImmediately = 500

// ShouldParkImmediately reports whether so many connections are open that idle ones should give up their goroutines (see Park)
// without delay.
func (s *ConnSet) ShouldParkImmediately() bool { return s.parkImmediately.Load() }
