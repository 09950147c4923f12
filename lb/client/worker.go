package client

import (
	"net"
	"sync"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/listen"
)

// maxIdleWorkers limits the goroutines waiting for a connection. Each stack takes 4 KB, or up to 32 KB between a TLS
// handshake and the next collection.
const maxIdleWorkers = 64

// connTask is a connection for a worker to serve: a new one, or a parked one (idle without a goroutine) that must
// resume.
type connTask struct {
	conn       net.Conn
	socket     *listen.Socket
	parkedConn *Conn // a connection to resume after it waited without a goroutine; if set, conn and socket are nil
}

// workerPool runs one goroutine per connection and reuses it for a later connection. A new goroutine's stack is too
// small for a request, and growing it costs more than everything else weir does for a new connection.
type workerPool struct {
	tasks          *task.Supervisor
	serveConn      func(net.Conn, *listen.Socket)
	onNewGoroutine func() // called for each new goroutine; may be nil

	mu          sync.Mutex
	idleWorkers []chan connTask // idle goroutines, reused LIFO because the most recently used stack is still in the CPU cache
	stopped     bool
}

// dispatch hands a connection to an idle or new goroutine.
func (w *workerPool) dispatch(a connTask) {
	w.mu.Lock()
	if n := len(w.idleWorkers) - 1; n >= 0 {
		next := w.idleWorkers[n]
		w.idleWorkers = w.idleWorkers[:n]
		w.mu.Unlock()
		next <- a // the channel is buffered, so this never blocks
		return
	}
	w.mu.Unlock()
	if w.onNewGoroutine != nil {
		w.onNewGoroutine()
	}
	go w.run(a)
}

// run serves connections until the worker is no longer needed.
func (w *workerPool) run(a connTask) {
	defer w.tasks.Recover("client connection") // for the setup and cleanup; the protocols recover their own panics
	var next chan connTask
	for more := true; more; {
		if a.parkedConn != nil {
			a.parkedConn.resume()
		} else {
			w.serveConn(a.conn, a.socket)
		}
		next = w.addIdle(next)
		if next == nil {
			return
		}
		a, more = <-next
	}
}

// addIdle registers the goroutine as idle and returns the channel to wait on, or nil if enough are idle. The channel is
// created lazily because the first connection may be long-lived.
func (w *workerPool) addIdle(next chan connTask) chan connTask {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped || len(w.idleWorkers) >= maxIdleWorkers {
		return nil
	}
	if next == nil {
		next = make(chan connTask, 1)
	}
	w.idleWorkers = append(w.idleWorkers, next)
	return next
}

// stop ends idle workers now and busy ones when their connection ends.
func (w *workerPool) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	for _, next := range w.idleWorkers {
		close(next)
	}
	w.idleWorkers = nil
}
