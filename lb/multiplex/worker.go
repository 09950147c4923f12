package multiplex

import (
	"runtime"
	"slices"
	"sync"

	"github.com/weir-lb/weir/internal/task"
)

// A WorkerPool runs streams on reusable goroutines. Idle workers are reused in LIFO order, to take advantage of their
// grown stacks. One pool serves all connections of a subsystem. The zero value is ready to use, and all methods are
// safe for concurrent use.
type WorkerPool struct {
	// Tasks supervises the connections that use the pool. A Task must recover its own panics, to close its connection.
	Tasks *task.Supervisor

	groups [numWorkerGroups]workerGroup
}

// numWorkerGroups is the number of lock shards. A connection always uses the same one.
const numWorkerGroups = 16

// WorkerGroup returns the worker pool shard for the connection with the given number. At most GOMAXPROCS shards are
// used, because fewer shards mean that a reused worker has run more recently.
func WorkerGroup(number uint64) int {
	return int(number % uint64(min(runtime.GOMAXPROCS(0), numWorkerGroups)))
}

type workerGroup struct {
	mu                     sync.Mutex
	idleWorkers            []worker
	minIdleWorkersObserved int // lowest number of idle workers since the last StopIdleWorkers call, which is how many were never needed
	closed                 bool
	_                      [64]byte // padding against false sharing
}

// worker is the task channel of one goroutine.
type worker chan Task

// A Task is work for a WorkerPool.
type Task interface{ Run() }

// Go runs t on a worker of the given shard; see WorkerGroup.
func (w *WorkerPool) Go(group int, t Task) {
	g := &w.groups[group]
	g.mu.Lock()
	n := len(g.idleWorkers)
	if n == 0 {
		g.mu.Unlock()
		wk := make(worker, 1)
		wk <- t
		go wk.runTasks(g)
		return
	}
	wk := g.idleWorkers[n-1]
	g.idleWorkers[n-1] = nil
	g.idleWorkers = g.idleWorkers[:n-1]
	g.minIdleWorkersObserved = min(g.minIdleWorkersObserved, n-1)
	g.mu.Unlock()
	wk <- t
}

// runTasks runs tasks until the worker is stopped.
func (wk worker) runTasks(g *workerGroup) {
	for t := range wk {
		t.Run()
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
	g.idleWorkers = append(g.idleWorkers, wk)
	return true
}

// StopIdleWorkers stops the workers that have been idle since the previous call.
func (w *WorkerPool) StopIdleWorkers() {
	for i := range w.groups {
		g := &w.groups[i]
		g.mu.Lock()
		surplus := g.idleWorkers[:g.minIdleWorkersObserved] // the longest-idle workers
		for _, wk := range surplus {
			close(wk)
		}
		g.idleWorkers = slices.Delete(g.idleWorkers, 0, g.minIdleWorkersObserved)
		g.minIdleWorkersObserved = len(g.idleWorkers)
		g.mu.Unlock()
	}
}

// Close stops idle workers now and busy ones when they finish.
func (w *WorkerPool) Close() {
	for i := range w.groups {
		g := &w.groups[i]
		g.mu.Lock()
		g.closed = true
		for _, wk := range g.idleWorkers {
			close(wk)
		}
		g.idleWorkers = nil
		g.minIdleWorkersObserved = 0
		g.mu.Unlock()
	}
}
