package http2

import (
	"runtime"
	"sync"
)

// A WorkerPool runs streams on reusable goroutines. Idle workers are reused in LIFO order, to take advantage of their
// grown stacks. One pool serves all connections of a subsystem. The zero value is ready to use, and all methods are
// safe for concurrent use.
type WorkerPool struct {
	groups [workerGroups]workerGroup
}

// workerGroups is the number of lock shards. A connection always uses the same one.
const workerGroups = 16

// workerGroupIndex returns a connection's shard. At most GOMAXPROCS shards are used: with fewer shards, the next worker
// has run more recently.
func workerGroupIndex(number uint64) int {
	return int(number % uint64(min(runtime.GOMAXPROCS(0), workerGroups)))
}

type workerGroup struct {
	mu      sync.Mutex
	idle    []worker
	minIdle int // low-water mark of idle since the last Trim; that many were not needed
	closed  bool
	_       [64]byte // padding against false sharing
}

// worker is the task channel of one goroutine.
type worker chan task

// task serves stream s or, if s is nil, finishes a partial write on c.
type task struct {
	c *ServerConn
	s *ServerStream
}

// run runs t on an idle or new worker.
func (w *WorkerPool) run(t task) {
	g := &w.groups[t.c.group]
	g.mu.Lock()
	n := len(g.idle)
	if n == 0 {
		g.mu.Unlock()
		wk := make(worker, 1)
		wk <- t
		go wk.work(g)
		return
	}
	wk := g.idle[n-1]
	g.idle[n-1] = nil
	g.idle = g.idle[:n-1]
	g.minIdle = min(g.minIdle, n-1)
	g.mu.Unlock()
	wk <- t
}

// work runs tasks until the worker is stopped.
func (wk worker) work(g *workerGroup) {
	for t := range wk {
		t.c.runTask(t.s)
		if !g.park(wk) {
			return
		}
	}
}

// park adds a worker to the idle list. It returns false if the pool is closed.
func (g *workerGroup) park(wk worker) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.idle = append(g.idle, wk)
	return true
}

// Trim stops the workers that have been idle since the previous call.
func (w *WorkerPool) Trim() {
	for i := range w.groups {
		g := &w.groups[i]
		g.mu.Lock()
		surplus := g.idle[:g.minIdle] // the longest-idle workers
		for _, wk := range surplus {
			close(wk)
		}
		rest := copy(g.idle, g.idle[g.minIdle:])
		clear(g.idle[rest:])
		g.idle = g.idle[:rest]
		g.minIdle = rest
		g.mu.Unlock()
	}
}

// Close stops idle workers now and busy ones when they finish.
func (w *WorkerPool) Close() {
	for i := range w.groups {
		g := &w.groups[i]
		g.mu.Lock()
		g.closed = true
		for _, wk := range g.idle {
			close(wk)
		}
		g.idle, g.minIdle = nil, 0
		g.mu.Unlock()
	}
}
