package client

import (
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

// parkState is what a parked connection holds instead of a goroutine.
type parkState struct {
	mu       sync.Mutex // held during Park
	watcher  *wire.Watcher
	onResume func()
	timer    *time.Timer // read timeout, or nil for none
}

// Park lets an idle connection wait without a goroutine, whose stack would be most of its memory. If it returns true,
// the caller must stop using c; onResume runs on another goroutine when data arrives, the read times out or c is woken.
// It returns false if c was just woken or cannot be watched, and the caller keeps serving it.
func (c *Conn) Park(watcher *wire.Watcher, onResume func()) bool {
	p := &parkState{watcher: watcher, onResume: onResume}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.parking = p
	if !c.state.CompareAndSwap(stateIdle, stateParked) {
		return false
	}
	if watcher.WatchReadable(&c.Socket, c.unpark) != nil { // out of memory
		return !c.state.CompareAndSwap(stateParked, stateIdle) // if the swap fails, c was woken and onResume runs
	}
	if end := c.ReadDeadline(); end != 0 {
		p.timer = time.AfterFunc(time.Duration(end-wire.Now()), c.unpark)
	}
	return true
}

// unpark hands a parked connection to a worker. A stale call is harmless: it only ends a later park early.
func (c *Conn) unpark() {
	if c.state.CompareAndSwap(stateParked, stateIdle) {
		c.set.workers.dispatch(connTask{parked: c})
	}
}

// resume continues a parked connection on its new goroutine.
func (c *Conn) resume() {
	p := c.parking
	p.mu.Lock() // wait for Park to finish
	c.parking = nil
	p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
	}
	p.watcher.Unwatch(&c.Socket)
	p.onResume()
}
