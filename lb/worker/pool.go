// Package worker runs tasks on reusable goroutines. A new goroutine's stack is too small for a request, and growing it
// takes a sixth of the request's CPU time (the burst-2k benchmark).
package worker

import (
	"slices"
	"sync"
)

// A Task is work for a Pool. It must recover its own panics.
type Task interface{ Run() }

// A Pool runs each task on an idle goroutine, or else on a new one. It keeps as many as the load needs: a goroutine ends
// only when StopIdle finds it unused. The zero value is ready to use, and all methods are safe for concurrent use.
type Pool[T Task] struct {
	mu     sync.Mutex
	idle   []chan T // one for each idle goroutine; reused LIFO, because the most recently used stack is still in the CPU cache
	closed bool

	// Statistics of idle since the last StopIdle.
	minIdle, maxIdle int
	maxReused        int // the largest drop from maxIdle
}

// Go runs t without waiting for it, and reports whether that took a new goroutine.
func (p *Pool[T]) Go(t T) (started bool) {
	p.mu.Lock()
	n := len(p.idle) - 1
	if n < 0 {
		p.mu.Unlock()
		go p.run(t)
		return true
	}
	next := p.idle[n]
	p.idle[n] = nil
	p.idle = p.idle[:n]
	p.minIdle = min(p.minIdle, n)
	p.maxReused = max(p.maxReused, p.maxIdle-n)
	p.mu.Unlock()
	next <- t // the channel is buffered, so this never blocks
	return false
}

// run runs t, and then further tasks until the goroutine is stopped.
func (p *Pool[T]) run(t T) {
	t.Run()
	next := make(chan T, 1) // only now, because the first task may be long-lived
	for p.addIdle(next) {
		t, ok := <-next
		if !ok {
			return
		}
		t.Run()
	}
}

// addIdle registers an idle goroutine. It returns false if the pool is closed.
func (p *Pool[T]) addIdle(next chan T) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	p.idle = append(p.idle, next)
	p.maxIdle = max(p.maxIdle, len(p.idle))
	return true
}

// StopIdle stops the goroutines that have been idle since the previous call, except for keep of them. It returns the
// largest number of idle goroutines that were put back to work together in that time.
func (p *Pool[T]) StopIdle(keep int) (numReused int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	numReused = p.maxReused
	p.stopOldest(max(p.minIdle-keep, 0))
	return numReused
}

// Close stops idle goroutines now, and busy ones when their task ends.
func (p *Pool[T]) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.stopOldest(len(p.idle))
}

// stopOldest stops the n goroutines that have been idle longest, and resets the statistics. p.mu must be held.
func (p *Pool[T]) stopOldest(n int) {
	for _, next := range p.idle[:n] {
		close(next)
	}
	p.idle = slices.Delete(p.idle, 0, n)
	p.minIdle = len(p.idle)
	p.maxIdle = len(p.idle)
	p.maxReused = 0
}
