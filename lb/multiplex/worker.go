package multiplex

import (
	"runtime"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/worker"
)

// A WorkerPool runs streams on reusable goroutines. One pool serves all connections of a subsystem. The zero value is
// ready to use, and all methods are safe for concurrent use.
type WorkerPool struct {
	// Tasks supervises the connections that use the pool. A task must recover its own panics, to close its connection.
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
	workers worker.Pool[worker.Task]
	_       [64]byte // padding against false sharing
}

// Go runs t on a worker of the given shard; see WorkerGroup.
func (w *WorkerPool) Go(group int, t worker.Task) { w.groups[group].workers.Go(t) }

// StopIdleWorkers stops the workers that have been idle since the previous call.
func (w *WorkerPool) StopIdleWorkers() {
	for i := range w.groups {
		w.groups[i].workers.StopIdle(0)
	}
}

// Close stops idle workers now and busy ones when they finish.
func (w *WorkerPool) Close() {
	for i := range w.groups {
		w.groups[i].workers.Close()
	}
}
