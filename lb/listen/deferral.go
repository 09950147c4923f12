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

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/epoll"
)

// firstBytesTimeout is how long a connection waits for its first bytes before it is dispatched anyway. The actual wait may
// be twice as long.
const firstBytesTimeout = 100 * time.Millisecond

// firstBytesWaiter holds accepted connections until their first bytes arrive. The first request usually follows within moments,
// so the handler can then serve it without blocking. Waiting here costs one epoll_ctl per connection; in Go's netpoller
// it costs more than twice that, plus memory.
type firstBytesWaiter struct {
	handleConn      func(net.Conn, *Socket)
	epoll           *epoll.Instance
	numAwaitingData *atomic.Int64

	dispatchMu sync.Mutex // held while passing connections to the handler, so that flush can wait for that to finish

	mu             sync.Mutex                 // never held while dispatching
	recentConns    map[int32]connAwaitingData // connections that began waiting for data since the last timeout sweep, by descriptor
	olderConns     map[int32]connAwaitingData // connections that have waited for data since before the last timeout sweep, by descriptor
	sweepScheduled bool
	closed         bool
}

// connAwaitingData is a connection waiting for its first bytes.
type connAwaitingData struct {
	conn   *Conn
	socket *Socket
}

func newFirstBytesWaiter(tasks *task.Supervisor, handle func(net.Conn, *Socket), numDeferred *atomic.Int64) (*firstBytesWaiter, error) {
	instance, err := epoll.Open(host.Host{})
	if err != nil {
		return nil, err
	}
	d := &firstBytesWaiter{
		handleConn:      handle,
		epoll:           instance,
		numAwaitingData: numDeferred,
		recentConns:     map[int32]connAwaitingData{},
		olderConns:      map[int32]connAwaitingData{},
	}
	go tasks.Loop(nil, "deferred accept", d.run)
	return d, nil
}

// dispatchOrDefer passes a connection to its handler at once if it has data or cannot be watched, and otherwise holds
// it until data arrives.
func (d *firstBytesWaiter) dispatchOrDefer(c *Conn, s *Socket) {
	if c.hasNoData() && d.add(c, s) {
		return
	}
	c.listener.countConnForBurstDetection(s)
	d.handleConn(c, s)
}

// add holds connection c until its first bytes arrive. It returns false if c cannot be watched.
func (d *firstBytesWaiter) add(c *Conn, s *Socket) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	// epoll.Add fails if the kernel is out of memory.
	if d.closed || !d.scheduleSweep() || d.epoll.Add(int(c.fd), epoll.Readable|epoll.PeerClosed|epoll.OneShot) != nil {
		return false
	}
	c.firstBytesWaiter = d
	c.firstBytesWaitStart = time.Since(c.listener.openedAt)
	d.recentConns[c.fd] = connAwaitingData{c, s}
	d.numAwaitingData.Add(1)
	return true
}

// scheduleSweep arms the timer that dispatches connections that are still silent after firstBytesTimeout, and reports
// whether it is armed.
func (d *firstBytesWaiter) scheduleSweep() bool {
	if !d.sweepScheduled {
		d.sweepScheduled = d.epoll.SetDeadline(time.Now().Add(firstBytesTimeout)) == nil
	}
	return d.sweepScheduled
}

func (d *firstBytesWaiter) run() {
	for {
		if err := d.epoll.Wait(d.handleReadable); !errors.Is(err, os.ErrDeadlineExceeded) {
			return // the epoll instance was closed
		}
		d.sweep()
	}
}

// handleReadable dispatches the connections that have received data.
func (d *firstBytesWaiter) handleReadable(list []epoll.Event) {
	d.dispatchMu.Lock()
	defer d.dispatchMu.Unlock()
	for _, e := range list {
		if entry, ok := d.remove(e.Fd); ok { // if not found, the connection has already been dispatched
			entry.conn.listener.countConnForBurstDetection(entry.socket)
			d.handleConn(entry.conn, entry.socket)
		}
	}
}

// remove takes a connection out of the deferred set and reports whether it was there.
func (d *firstBytesWaiter) remove(fd int32) (connAwaitingData, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	from := d.recentConns
	entry, ok := from[fd]
	if !ok {
		from = d.olderConns
		entry, ok = from[fd]
	}
	if ok {
		delete(from, fd)
		d.numAwaitingData.Add(-1)
	}
	return entry, ok
}

// sweep dispatches the connections that have waited for their first bytes since before the previous sweep.
func (d *firstBytesWaiter) sweep() {
	d.dispatchMu.Lock()
	defer d.dispatchMu.Unlock()
	d.dispatchAll(d.rotateConnMaps())
}

// dispatchAll dispatches connections in batches and yields in between, so that worker goroutines are reused.
func (d *firstBytesWaiter) dispatchAll(all map[int32]connAwaitingData) {
	n := 0
	for _, entry := range all {
		d.handleConn(entry.conn, entry.socket)
		n++
		if n%maxAcceptBatch == 0 {
			runtime.Gosched()
		}
	}
}

// rotateConnMaps removes and returns the connections that have waited for data since before the previous sweep. The
// more recent ones take their place.
func (d *firstBytesWaiter) rotateConnMaps() map[int32]connAwaitingData {
	d.mu.Lock()
	defer d.mu.Unlock()
	late := d.olderConns
	d.numAwaitingData.Add(-int64(len(late)))
	d.olderConns = d.recentConns
	d.recentConns = map[int32]connAwaitingData{}
	d.sweepScheduled = false
	if len(d.olderConns) > 0 {
		d.scheduleSweep()
	} else {
		_ = d.epoll.SetDeadline(time.Time{}) // fails only if closed
	}
	return late
}

// flush passes all connections that are still waiting for data to their handler. Unless more are accepted meanwhile,
// none is dispatched after it returns.
func (d *firstBytesWaiter) flush() {
	d.dispatchMu.Lock()
	defer d.dispatchMu.Unlock()
	for range 2 {
		d.dispatchAll(d.rotateConnMaps())
	}
}

// close dispatches all waiting connections and stops d permanently.
func (d *firstBytesWaiter) close() error {
	d.flush()
	d.mu.Lock()
	wasClosed := d.closed
	d.closed = true
	d.mu.Unlock()
	if wasClosed {
		return nil
	}
	return d.epoll.Close() // Close waits for handleReadable, so d.mu must not be held here
}

// unwatch removes a connection from d's epoll instance, because Go's netpoller watches it from now on.
func (d *firstBytesWaiter) unwatch(fd int32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closed {
		_ = d.epoll.Remove(int(fd)) // cannot fail, because add registered the descriptor
	}
}

// hasNoData reports whether the connection is open and has received nothing.
func (c *Conn) hasNoData() bool {
	var entry byte
	_, _, errno := syscall.RawSyscall6(syscall.SYS_RECVFROM, uintptr(c.fd), uintptr(unsafe.Pointer(&entry)), 1,
		syscall.MSG_PEEK|syscall.MSG_DONTWAIT, 0, 0)
	return errno == syscall.EAGAIN
}
