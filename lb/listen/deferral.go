package listen

import (
	"errors"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/weir-lb/weir/lb/epoll"
)

// deferTimeout is how long a connection waits for its first bytes before it is dispatched anyway. The actual wait may
// be twice as long.
const deferTimeout = 100 * time.Millisecond

// deferral holds accepted connections until their first bytes arrive. The first request usually follows within moments,
// so the handler can then serve it without blocking. Waiting here costs one epoll_ctl per connection; in Go's netpoller
// it costs more than twice that, plus memory.
type deferral struct {
	handle      func(net.Conn, *Socket)
	epoll       *epoll.Instance
	numDeferred *atomic.Int64 // number of deferred connections

	dispatchMu sync.Mutex // held while dispatching, so that no dispatch outlasts flush

	mu             sync.Mutex             // never held while dispatching
	young          map[int32]deferredConn // by descriptor: added since the last sweep
	old            map[int32]deferredConn // added before the last sweep
	sweepScheduled bool
	closed         bool
}

// deferredConn is a connection waiting for its first bytes.
type deferredConn struct {
	conn   *Conn
	socket *Socket
}

func newDeferral(handle func(net.Conn, *Socket), numDeferred *atomic.Int64) (*deferral, error) {
	instance, err := epoll.Open()
	if err != nil {
		return nil, err
	}
	d := &deferral{handle: handle, epoll: instance, numDeferred: numDeferred, young: map[int32]deferredConn{}, old: map[int32]deferredConn{}}
	go d.run()
	return d, nil
}

// dispatchOrDefer dispatches a connection at once if it has data or cannot be deferred, and defers it otherwise.
func (d *deferral) dispatchOrDefer(c *Conn, s *Socket) {
	if c.hasNoData() && d.add(c, s) {
		return
	}
	c.listener.countForBurst(s)
	d.handle(c, s)
}

// add defers a connection and reports whether it succeeded.
func (d *deferral) add(c *Conn, s *Socket) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed || !d.scheduleSweep() || d.epoll.Add(int(c.fd), epoll.Readable|epoll.PeerClosed|epoll.OneShot) != nil { // out of memory
		return false
	}
	c.deferral, c.deferredAt = d, time.Since(c.listener.opened)
	d.young[c.fd] = deferredConn{c, s}
	d.numDeferred.Add(1)
	return true
}

// scheduleSweep sets the deadline for the next sweep, unless one is set.
func (d *deferral) scheduleSweep() bool {
	if !d.sweepScheduled {
		d.sweepScheduled = d.epoll.SetDeadline(time.Now().Add(deferTimeout)) == nil
	}
	return d.sweepScheduled
}

func (d *deferral) run() {
	for {
		if err := d.epoll.Wait(d.handleReadable); !errors.Is(err, os.ErrDeadlineExceeded) {
			return // closed
		}
		d.sweep()
	}
}

// handleReadable dispatches the connections that have received data.
func (d *deferral) handleReadable(list []epoll.Event) {
	d.dispatchMu.Lock()
	defer d.dispatchMu.Unlock()
	for _, e := range list {
		if entry, ok := d.remove(e.Fd); ok { // otherwise already dispatched
			entry.conn.listener.countForBurst(entry.socket)
			d.handle(entry.conn, entry.socket)
		}
	}
}

// remove takes a connection out of the deferred set and reports whether it was there.
func (d *deferral) remove(fd int32) (deferredConn, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	from := d.young
	entry, ok := from[fd]
	if !ok {
		from = d.old
		entry, ok = from[fd]
	}
	if ok {
		delete(from, fd)
		d.numDeferred.Add(-1)
	}
	return entry, ok
}

// sweep dispatches the connections that were already deferred at the previous sweep.
func (d *deferral) sweep() {
	d.dispatchMu.Lock()
	defer d.dispatchMu.Unlock()
	d.dispatchAll(d.rotate())
}

// dispatchAll dispatches connections in batches and yields in between, so that worker goroutines are reused.
func (d *deferral) dispatchAll(all map[int32]deferredConn) {
	n := 0
	for _, entry := range all {
		d.handle(entry.conn, entry.socket)
		if n++; n%maxAcceptBatch == 0 {
			runtime.Gosched()
		}
	}
}

// rotate returns the old set and replaces it with the young one.
func (d *deferral) rotate() map[int32]deferredConn {
	d.mu.Lock()
	defer d.mu.Unlock()
	late := d.old
	d.numDeferred.Add(-int64(len(late)))
	d.old, d.young, d.sweepScheduled = d.young, map[int32]deferredConn{}, false
	if len(d.old) > 0 {
		d.scheduleSweep()
	} else {
		_ = d.epoll.SetDeadline(time.Time{}) // fails only if closed
	}
	return late
}

// flush dispatches all deferred connections. Unless more are accepted meanwhile, none is dispatched after it returns.
func (d *deferral) flush() {
	d.dispatchMu.Lock()
	defer d.dispatchMu.Unlock()
	for range 2 {
		d.dispatchAll(d.rotate())
	}
}

// close flushes the deferral and stops it permanently.
func (d *deferral) close() error {
	d.flush()
	d.mu.Lock()
	wasClosed := d.closed
	d.closed = true
	d.mu.Unlock()
	if wasClosed {
		return nil
	}
	return d.epoll.Close() // waits for handleReadable, which needs the lock
}

// unwatch removes a formerly deferred connection from epoll, because Go's netpoller watches it from now on.
func (d *deferral) unwatch(fd int32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closed {
		_ = d.epoll.Remove(int(fd)) // cannot fail: it was added
	}
}

// hasNoData reports whether the connection is open and has received nothing.
func (c *Conn) hasNoData() bool {
	var entry byte
	_, _, errno := syscall.RawSyscall6(syscall.SYS_RECVFROM, uintptr(c.fd), uintptr(unsafe.Pointer(&entry)), 1,
		syscall.MSG_PEEK|syscall.MSG_DONTWAIT, 0, 0)
	return errno == syscall.EAGAIN
}
