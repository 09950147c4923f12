package wire

import (
	"errors"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/epoll"
)

// A DisconnectWatcher detects disconnects of sockets that are not being read. One watcher serves a whole
// subsystem. It costs one descriptor and one goroutine, and nothing for unwatched connections.
type DisconnectWatcher struct {
	epoll *epoll.Instance
	tasks *task.Supervisor

	mu          sync.Mutex
	watchesByFD map[int32][]func() // each socket's onClose callbacks, in the order of its Watch calls
}

const disconnectTaskName = "disconnect watcher"

// NewDisconnectWatcher starts a watcher. Close stops it.
func NewDisconnectWatcher(h host.Host, tasks *task.Supervisor) (*DisconnectWatcher, error) {
	instance, err := epoll.Open(h)
	if err != nil {
		return nil, err
	}
	w := &DisconnectWatcher{epoll: instance, tasks: tasks, watchesByFD: map[int32][]func(){}}
	go tasks.Loop(nil, disconnectTaskName, func() { _ = instance.Wait(w.dispatch) }) // Wait returns when the watcher is closed
	return w, nil
}

// Close stops the watcher. No callback runs after it returns.
func (w *DisconnectWatcher) Close() error {
	w.mu.Lock()
	clear(w.watchesByFD)
	w.mu.Unlock()
	return w.epoll.Close()
}

// Watch calls onClose once when the peer of s closes its side or resets the connection, or immediately if it already
// has. onClose must not block and never runs after Unwatch returns. Watches can be nested, as for a subrequest; all
// callbacks are then called.
func (w *DisconnectWatcher) Watch(s *Socket, onClose func()) error {
	const events = epoll.PeerClosed | epoll.OneShot
	var ctlErr error
	err := s.rawConn.Control(func(fd uintptr) {
		w.mu.Lock()
		defer w.mu.Unlock()
		ctlErr = w.epoll.Add(int(fd), events)
		if ctlErr == nil {
			w.watchesByFD[int32(fd)] = []func(){onClose} // may replace the entry of a closed connection that had the same descriptor
		} else if errors.Is(ctlErr, syscall.EEXIST) {
			ctlErr = w.epoll.Modify(int(fd), events)
			w.watchesByFD[int32(fd)] = append(w.watchesByFD[int32(fd)], onClose)
		}
	})
	return errors.Join(err, ctlErr)
}

// Unwatch cancels the most recent Watch.
func (w *DisconnectWatcher) Unwatch(s *Socket) {
	_ = s.rawConn.Control(func(fd uintptr) { // the error is ignored: it means that s is closed, which has already ended the watch
		w.mu.Lock()
		defer w.mu.Unlock()
		if all := w.watchesByFD[int32(fd)]; len(all) > 1 {
			w.watchesByFD[int32(fd)] = all[:len(all)-1]
			return
		}
		delete(w.watchesByFD, int32(fd))
		_ = w.epoll.Remove(int(fd)) // fails only if Watch failed, or if fd was already removed by a nested Unwatch
	})
}

// dispatch runs the callbacks with the lock held, so that none can run after Unwatch returns.
func (w *DisconnectWatcher) dispatch(list []epoll.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range list {
		due, ok := w.watchesByFD[e.Fd]
		if !ok || !peerMayHaveClosed(e.Fd) { // ignore a stale event left over from an earlier Watch of this descriptor
			continue
		}
		delete(w.watchesByFD, e.Fd)
		for _, call := range due {
			w.tasks.Do(disconnectTaskName, call) // the other events of the batch are not reported again
		}
	}
}

// PeerClosed reports whether the peer has closed its side or reset the connection. It may be called from any goroutine.
func (s *Socket) PeerClosed() (closed bool) {
	_ = s.rawConn.Control(func(fd uintptr) { // fails only when s is closed
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		closed = n > 0
	})
	return closed
}

// peerMayHaveClosed reports whether the peer of fd has, or may have, closed its side.
func peerMayHaveClosed(fd int32) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: fd, Events: unix.POLLRDHUP}}, 0)
	return n > 0 || err != nil
}
