package wire

import (
	"errors"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/lb/epoll"
)

// A Watcher detects disconnects and incoming data on sockets that are not being read. One Watcher serves a whole
// subsystem. It costs one descriptor and one goroutine, and nothing for unwatched connections.
type Watcher struct {
	epoll *epoll.Instance

	mu      sync.Mutex
	watched map[int32]watch // by descriptor
}

// watch holds the callbacks registered for a descriptor.
type watch struct {
	events    uint32
	callbacks []func() // nested watches, outermost first
}

// NewWatcher starts a watcher. Close stops it.
func NewWatcher() (*Watcher, error) {
	instance, err := epoll.Open()
	if err != nil {
		return nil, err
	}
	w := &Watcher{epoll: instance, watched: map[int32]watch{}}
	go func() { _ = instance.Wait(w.dispatch) }() // until Close
	return w, nil
}

// Close stops the watcher. No callback runs after it returns.
func (w *Watcher) Close() error {
	w.mu.Lock()
	clear(w.watched)
	w.mu.Unlock()
	return w.epoll.Close()
}

// Watch calls onClose once when the peer of s closes its side or resets the connection, or immediately if it already
// has. onClose must not block and never runs after Unwatch returns. Watches can be nested, as for a subrequest; all
// callbacks are then called.
func (w *Watcher) Watch(s *Socket, onClose func()) error {
	return w.add(s, epoll.PeerClosed|epoll.OneShot, onClose)
}

// WatchReadable is like Watch, but also calls onReadable when data arrives.
func (w *Watcher) WatchReadable(s *Socket, onReadable func()) error {
	return w.add(s, epoll.Readable|epoll.PeerClosed|epoll.OneShot, onReadable)
}

func (w *Watcher) add(s *Socket, events uint32, call func()) error {
	var ctlErr error
	err := s.raw.Control(func(fd uintptr) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if ctlErr = w.epoll.Add(int(fd), events); ctlErr == nil {
			w.watched[int32(fd)] = watch{events, []func(){call}} // may replace the entry of a closed connection
		} else if errors.Is(ctlErr, syscall.EEXIST) {
			ctlErr = w.epoll.Modify(int(fd), events)
			w.watched[int32(fd)] = watch{events, append(w.watched[int32(fd)].callbacks, call)}
		}
	})
	return errors.Join(err, ctlErr)
}

// Unwatch cancels the most recent Watch or WatchReadable.
func (w *Watcher) Unwatch(s *Socket) {
	_ = s.raw.Control(func(fd uintptr) { // fails only when s is closed, which ended the watch
		w.mu.Lock()
		defer w.mu.Unlock()
		if all := w.watched[int32(fd)]; len(all.callbacks) > 1 {
			w.watched[int32(fd)] = watch{all.events, all.callbacks[:len(all.callbacks)-1]}
			return
		}
		delete(w.watched, int32(fd))
		_ = w.epoll.Remove(int(fd)) // fails only if Watch failed, or a nested Unwatch already ran after the callbacks
	})
}

// dispatch runs the callbacks with the lock held, so that none can run after Unwatch returns.
func (w *Watcher) dispatch(list []epoll.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range list {
		due, ok := w.watched[e.Fd]
		if !ok || !isReady(e.Fd, due.events) { // stale event from an earlier watch
			continue
		}
		delete(w.watched, e.Fd)
		for _, call := range due.callbacks {
			call()
		}
	}
}

// isReady reports whether any of the events is, or may be, pending on fd. poll(2) uses the same event bits as epoll.
func isReady(fd int32, events uint32) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: fd, Events: int16(events &^ epoll.OneShot)}}, 0)
	return n > 0 || err != nil
}
