package task

import (
	"sync"
	"sync/atomic"
)

// Group is a sync.WaitGroup for the parallel parts of one operation, such as a call to each node. A panic in a part
// becomes a panic of Wait, so it is handled as if the caller had done the work itself. The zero value is ready to use.
//
// Do not use it for long-running goroutines: nothing reports their panic until Wait is called.
type Group struct {
	running    sync.WaitGroup
	firstPanic atomic.Pointer[capturedPanic]
}

// Go calls f in a new goroutine.
func (g *Group) Go(f func()) {
	g.running.Go(func() {
		defer func() {
			if value := recover(); value != nil {
				g.firstPanic.CompareAndSwap(nil, capturePanic(value))
			}
		}()
		f()
	})
}

// Wait waits until all functions have ended. It then panics if one of them did.
func (g *Group) Wait() {
	g.running.Wait()
	if p := g.firstPanic.Swap(nil); p != nil {
		panic(p)
	}
}
