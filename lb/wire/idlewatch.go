package wire

import (
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/epoll"
)

// An IdleWatcher reports when a socket that no goroutine is reading becomes readable; it may report one spuriously.
// Unlike DisconnectWatcher, it keeps sockets registered with epoll between waits. While every event of a socket ends a
// wait, the next wait costs no system call, which saves 3 to 10 % in the burst-2k benchmark.
type IdleWatcher struct {
	epoll *epoll.Instance
	tasks *task.Supervisor

	mu   sync.Mutex
	byFD map[int32]*IdleWatch
}

// IdleWatch is the registration of one socket with an IdleWatcher.
type IdleWatch struct {
	// OnReadable is called when the socket may be readable, and must not block. It reports whether the socket was waiting.
	// If not, it is not called again before the next Arm.
	OnReadable func() bool

	registered bool
	armed      atomic.Bool // no unread input is left from earlier events, and new input causes an event
}

const idleTaskName = "idle connection watcher"

// NewIdleWatcher starts a watcher. It calls yield after each full batch of events, so that the caller can let other
// network I/O run before the next batch.
func NewIdleWatcher(h host.Host, tasks *task.Supervisor, yield func()) (*IdleWatcher, error) {
	instance, err := epoll.Open(h)
	if err != nil {
		return nil, err
	}
	w := &IdleWatcher{epoll: instance, tasks: tasks, byFD: map[int32]*IdleWatch{}}
	go tasks.Loop(nil, idleTaskName, func() {
		_ = instance.Wait(func(events []epoll.Event) { // Wait returns when the watcher is closed
			w.dispatch(events)
			if len(events) == epoll.BatchSize {
				yield()
			}
		})
	})
	return w, nil
}

// Close stops the watcher.
func (w *IdleWatcher) Close() error { return w.epoll.Close() }

func (w *IdleWatcher) dispatch(events []epoll.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range events {
		if watch := w.byFD[e.Fd]; watch != nil && e.Events != epoll.Urgent { // an urgent byte alone cannot be read
			w.notify(watch, e)
		}
	}
}

// notify passes an event to its watch. w.mu must be held.
func (w *IdleWatcher) notify(watch *IdleWatch, e epoll.Event) {
	watch.armed.Store(false) // first, so that a wait that begins too late for OnReadable rearms the socket
	wasWaiting := false
	w.tasks.Do(idleTaskName, func() { wasWaiting = watch.OnReadable() }) // the other events of the batch are not reported again
	switch {
	case !wasWaiting: // a goroutine reads the socket, so further events would be wasted
		_ = w.epoll.Modify(int(e.Fd), epoll.OneShot) // fails only if the socket is closed
	case e.Events == epoll.Readable: // otherwise a short read may leave a FIN, or the data after an urgent byte
		watch.armed.Store(true)
	}
}

// Arm calls watch.OnReadable as soon as s has data or its peer has closed it. Since its last wait, s must have been read
// until a short read or EAGAIN. OnReadable must find the socket waiting from before the call of Arm.
func (w *IdleWatcher) Arm(s *Socket, watch *IdleWatch) error {
	if watch.armed.Load() {
		return nil
	}
	_, err := s.withFD(func(fd uintptr) (int, error) { return 0, w.arm(int(fd), watch) })
	return err
}

// arm registers or rearms a descriptor. Either reports the input that has already arrived.
func (w *IdleWatcher) arm(fd int, watch *IdleWatch) error {
	const events = epoll.Readable | epoll.PeerClosed | epoll.Urgent | epoll.EdgeTriggered
	w.mu.Lock()
	defer w.mu.Unlock()
	control := w.epoll.Add
	if watch.registered {
		control = w.epoll.Modify
	}
	if err := control(fd, events); err != nil {
		return err
	}
	w.byFD[int32(fd)] = watch
	watch.registered = true
	watch.armed.Store(true)
	return nil
}

// Forget releases the registration of a closed socket, whose descriptor may already have been reused.
func (w *IdleWatcher) Forget(s *Socket, watch *IdleWatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byFD[s.fd] == watch {
		delete(w.byFD, s.fd)
	}
}
