package client

import (
	"net"
	"sync"

	"github.com/weir-lb/weir/lb/listen"
)

// maxIdleWorkers limits the goroutines waiting for a connection. Each stack takes 4 KB, or up to 32 KB between a TLS
// handshake and the next collection.
const maxIdleWorkers = 64

// connTask is a new or parked connection to be served by a worker.
type connTask struct {
	conn   net.Conn
	socket *listen.Socket
	parked *Conn // if set, conn and socket are nil
}

// workerPool runs one goroutine per connection and reuses it for a later connection. A new goroutine's stack is too
// small for a request, and growing it costs more than everything else weir does for a new connection.
type workerPool struct {
	handle  func(net.Conn, *listen.Socket) // serves one connection
	onSpawn func()                         // called for each new goroutine; may be nil

	mu      sync.Mutex
	idle    []chan connTask // LIFO, because the newest stack is still in the CPU cache
	stopped bool
}

// dispatch hands a connection to an idle or new goroutine.
func (w *workerPool) dispatch(a connTask) {
	w.mu.Lock()
	if n := len(w.idle) - 1; n >= 0 {
		next := w.idle[n]
		w.idle = w.idle[:n]
		w.mu.Unlock()
		next <- a // buffered; never blocks
		return
	}
	w.mu.Unlock()
	if w.onSpawn != nil {
		w.onSpawn()
	}
	go w.run(a)
}

// run serves connections until the worker is no longer needed.
func (w *workerPool) run(a connTask) {
	var next chan connTask
	for more := true; more; {
		if a.parked != nil {
			a.parked.resume()
		} else {
			w.handle(a.conn, a.socket)
		}
		if next = w.addIdle(next); next == nil {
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
	if w.stopped || len(w.idle) >= maxIdleWorkers {
		return nil
	}
	if next == nil {
		next = make(chan connTask, 1)
	}
	w.idle = append(w.idle, next)
	return next
}

// stop ends idle workers now and busy ones when their connection ends.
func (w *workerPool) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	for _, next := range w.idle {
		close(next)
	}
	w.idle = nil
}
