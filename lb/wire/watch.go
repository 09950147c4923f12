package wire

import (
	"errors"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/lb/epoll"
)

// Watcher notices what peers do while nobody reads from them. One serves a
// whole process part; it costs one descriptor, one goroutine, and nothing for
// connections that are not watched.
type Watcher struct {
	epoll *epoll.Instance

	mu      sync.Mutex
	watched map[int32]watch // by descriptor
}

// watch is what is to be called when one of some events happens.
type watch struct {
	events uint32
	calls  []func() // one within another
}

// NewWatcher starts a watcher; Close ends it.
func NewWatcher() (*Watcher, error) {
	instance, err := epoll.Open()
	if err != nil {
		return nil, err
	}
	w := &Watcher{epoll: instance, watched: map[int32]watch{}}
	go func() { _ = instance.Wait(w.call) }() // until Close
	return w, nil
}

// Close ends the watcher; nothing is called after it has returned.
func (w *Watcher) Close() error {
	w.mu.Lock()
	clear(w.watched)
	w.mu.Unlock()
	return w.epoll.Close()
}

// Watch calls gone, once, when the peer of s ends its side or resets the
// connection, at once if it has done so already. gone must not block; it never
// runs after Unwatch has returned. A connection that is watched may be watched
// within, as for a part of a page that is itself awaited: all are called then.
func (w *Watcher) Watch(s *Socket, gone func()) error {
	return w.add(s, epoll.HungUp|epoll.Once, gone)
}

// Await is Watch for a connection on which anything is to be noticed: it calls
// come, once, when there are bytes to read, too.
func (w *Watcher) Await(s *Socket, come func()) error {
	return w.add(s, epoll.Readable|epoll.HungUp|epoll.Once, come)
}

func (w *Watcher) add(s *Socket, events uint32, call func()) error {
	var failed error
	err := s.raw.Control(func(fd uintptr) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if failed = w.epoll.Add(int(fd), events); failed == nil {
			w.watched[int32(fd)] = watch{events, []func(){call}} // there may be one of a connection that was closed
		} else if errors.Is(failed, syscall.EEXIST) {
			failed = w.epoll.Again(int(fd), events)
			w.watched[int32(fd)] = watch{events, append(w.watched[int32(fd)].calls, call)}
		}
	})
	return errors.Join(err, failed)
}

// Unwatch ends the last Watch or Await.
func (w *Watcher) Unwatch(s *Socket) {
	_ = s.raw.Control(func(fd uintptr) { // fails only when s is closed, which ended the watch
		w.mu.Lock()
		defer w.mu.Unlock()
		if all := w.watched[int32(fd)]; len(all.calls) > 1 {
			w.watched[int32(fd)] = watch{all.events, all.calls[:len(all.calls)-1]}
			return
		}
		delete(w.watched, int32(fd))
		_ = w.epoll.Remove(int(fd)) // fails only where Watch has failed, or an inner one has ended after the calls
	})
}

// call runs the callbacks under the lock, so that Unwatch can promise that
// none runs later.
func (w *Watcher) call(list []epoll.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range list {
		due, ok := w.watched[e.Fd]
		if !ok || !happened(e.Fd, due.events) { // the event is one of an earlier watch
			continue
		}
		delete(w.watched, e.Fd)
		for _, call := range due.calls {
			call()
		}
	}
}

// happened tells whether one of the events is so with a descriptor, or might be. poll(2) gives them the numbers that epoll does.
func happened(fd int32, events uint32) bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: fd, Events: int16(events &^ epoll.Once)}}, 0)
	return n > 0 || err != nil
}
