package epoll_test

import (
	"errors"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/epoll"
)

// timeout is generous enough for a loaded machine.
const timeout = 20 * time.Second

// pipe returns the ends of a pipe that is not registered with the Go poller.
func pipe(t *testing.T) (r, w int) {
	t.Helper()
	var fds [2]int
	if err := syscall.Pipe2(fds[:], syscall.O_CLOEXEC|syscall.O_NONBLOCK); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Close(fds[0])
		_ = syscall.Close(fds[1])
	})
	return fds[0], fds[1]
}

// waiter is an instance with a goroutine in Wait.
type waiter struct {
	*epoll.Instance
	seen  chan int32
	ended chan error
}

func open(t *testing.T) *waiter {
	t.Helper()
	i, err := epoll.Open(host.Host{})
	if err != nil {
		t.Fatal(err)
	}
	w := &waiter{Instance: i, seen: make(chan int32, 1000), ended: make(chan error, 1)}
	w.wait()
	return w
}

func (w *waiter) wait() {
	go func() {
		w.ended <- w.Wait(func(list []epoll.Event) {
			for _, e := range list {
				w.seen <- e.Fd
			}
		})
	}()
}

func (w *waiter) next(t *testing.T) int32 {
	t.Helper()
	select {
	case fd := <-w.seen:
		return fd
	case <-time.After(timeout):
		t.Fatal("no event")
		return 0
	}
}

func (w *waiter) end(t *testing.T) error {
	t.Helper()
	select {
	case err := <-w.ended:
		return err
	case <-time.After(timeout):
		t.Fatal("Wait did not return")
		return nil
	}
}

func writeByte(t *testing.T, fd int) {
	t.Helper()
	if _, err := syscall.Write(fd, []byte("x")); err != nil {
		t.Error(err)
	}
}

func TestEvents(t *testing.T) {
	t.Parallel()
	w := open(t)
	defer w.Close()
	before, fillBefore := pipe(t)
	after, fillAfter := pipe(t)
	removed, fillRemoved := pipe(t)
	writeByte(t, fillBefore)
	for _, fd := range []int{before, after, removed} {
		if err := w.Add(fd, epoll.Readable|epoll.OneShot); err != nil {
			t.Fatal(err)
		}
	}
	if got := w.next(t); got != int32(before) {
		t.Errorf("first %d, want %d, which was readable before", got, before)
	}
	if err := w.Remove(removed); err != nil {
		t.Error(err)
	}
	writeByte(t, fillRemoved)
	writeByte(t, fillBefore) // already reported once
	writeByte(t, fillAfter)
	if got := w.next(t); got != int32(after) {
		t.Errorf("second %d, want %d", got, after)
	}
	if err := w.Remove(removed); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("removed again: %v", err)
	}
	if len(w.seen) > 0 {
		t.Errorf("unexpected event for %d", <-w.seen)
	}
}

// TestManyAtOnce produces more events than fit in one batch.
func TestManyAtOnce(t *testing.T) {
	t.Parallel()
	w := open(t)
	defer w.Close()
	const n = 150
	var want, got []int32
	fill := make([]int, 0, n)
	for range n {
		r, f := pipe(t)
		if err := w.Add(r, epoll.Readable|epoll.OneShot); err != nil {
			t.Fatal(err)
		}
		want = append(want, int32(r))
		fill = append(fill, f)
	}
	for _, f := range fill {
		writeByte(t, f)
	}
	for range n {
		got = append(got, w.next(t))
	}
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("got events for %v, want %v", got, want)
	}
}

func TestWaitEnds(t *testing.T) {
	t.Parallel()
	w := open(t)
	r, fill := pipe(t)
	if err := errors.Join(w.Add(r, epoll.Readable|epoll.OneShot), w.SetDeadline(time.Unix(1, 0))); err != nil {
		t.Fatal(err)
	}
	if err := w.end(t); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("deadline: %v", err)
	}
	writeByte(t, fill) // while no Wait is running
	if err := w.SetDeadline(time.Time{}); err != nil {
		t.Error(err)
	}
	w.wait()
	if got := w.next(t); got != int32(r) {
		t.Errorf("got an event for %d, want %d", got, r)
	}
	if err := w.Close(); err != nil {
		t.Error(err)
	}
	if err := w.end(t); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("closed: %v", err)
	}
}
