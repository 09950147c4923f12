package client

import (
	"net"
	"runtime"

	"github.com/weir-lb/weir/lb/listen"
)

// numSpareWorkers is how many unused goroutines keep waiting for a connection. Each stack takes 4 KB, or up to 32 KB
// between a TLS handshake and the next collection.
const numSpareWorkers = 64

// connTask is a connection for a worker to serve: a new one, or a parked one (idle without a goroutine) that must
// resume.
type connTask struct {
	set        *ConnSet
	conn       net.Conn
	socket     *listen.Socket
	parkedConn *Conn // a connection to resume after it waited without a goroutine; if set, conn and socket are nil
}

// Run implements worker.Task.
func (t connTask) Run() {
	defer t.set.tasks.Recover("client connection")                      // for the setup and cleanup; the protocols recover their own panics
	if t.parkedConn == nil || t.parkedConn.state.Load() != stateWoken { // a reload wakes all connections at once, without a request
		growStack(false)
	}
	if t.parkedConn != nil {
		t.parkedConn.resume()
	} else {
		t.set.serveConn(t.conn, t.socket)
	}
}

// dispatch hands a connection to an idle or new goroutine.
func (s *ConnSet) dispatch(t connTask) {
	t.set = s
	if started := s.workers.Go(t); started {
		s.memTrimmer.recordConnSetup()
	}
}

// growStack grows a new goroutine's stack to the 8 KB that a proxied request needs, while it has few frames to move.
// That saves a tenth of the CPU time of a burst that finds no idle workers. Callers pass false, so that the large frame
// is reserved but never written.
//
//go:noinline
func growStack(write bool) {
	if write {
		var frame [4 << 10]byte
		runtime.KeepAlive(&frame)
	}
}
