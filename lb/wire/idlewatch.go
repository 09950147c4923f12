package wire

import (
	"errors"
	"sync"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/epoll"
)

// An IdleWatcher reports when a socket that no goroutine is reading becomes readable; it may report one spuriously.
// Unlike DisconnectWatcher, it keeps sockets registered with epoll between waits, so each wait costs one system call.
type IdleWatcher struct {
	epoll *epoll.Instance
	tasks *task.Supervisor

	mu   sync.Mutex
	byFD map[int32]*IdleWatch
}

// IdleWatch is the registration of one socket with an IdleWatcher.
type IdleWatch struct {
	OnReadable func() // called when the socket may be readable; must not block
	registered bool
}

const idleTaskName = "idle connection watcher"

// NewIdleWatcher starts a watcher. It calls yield after each full batch of events, so that the caller can let other
// network I/O run before the next batch.
func NewIdleWatcher(tasks *task.Supervisor, yield func()) (*IdleWatcher, error) {
	instance, err := epoll.Open()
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
		if watch := w.byFD[e.Fd]; watch != nil {
			w.tasks.Do(idleTaskName, watch.OnReadable) // the other events of the batch are not reported again
		}
	}
}

// Arm calls watch.OnReadable once, as soon as s has data or its peer has closed it.
func (w *IdleWatcher) Arm(s *Socket, watch *IdleWatch) error {
	const events = epoll.Readable | epoll.PeerClosed | epoll.OneShot
	if watch.registered {
		_, err := s.withFD(func(fd uintptr) (int, error) { return 0, w.epoll.Modify(int(fd), events) })
		return err
	}
	var addErr error
	err := s.rawConn.Control(func(fd uintptr) {
		w.mu.Lock()
		defer w.mu.Unlock()
		addErr = w.epoll.Add(int(fd), events)
		if addErr == nil {
			w.byFD[int32(fd)] = watch
			watch.registered = true
		}
	})
	return errors.Join(err, addErr)
}

// Forget releases the registration of a closed socket, whose descriptor may already have been reused.
func (w *IdleWatcher) Forget(s *Socket, watch *IdleWatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byFD[s.fd] == watch {
		delete(w.byFD, s.fd)
	}
}
