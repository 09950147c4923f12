package listen

import (
	"errors"
	"os"
	"sync"
	"syscall"
)

// reapBatchSize is how many closed connections accumulate before their descriptors are freed.
const reapBatchSize = 64

// reaper closes connections in two steps. First a raw dup3 replaces the socket with /dev/null, which closes the socket
// immediately. Later the descriptor and the runtime's state are freed in batches. Each close through package os
// notifies the scheduler and wakes the runtime's sysmon thread, which on a partly loaded host with short connections
// costs a tenth of the process's CPU time.
type reaper struct {
	null *os.File // if nil, connections are closed in one step

	mu      sync.Mutex
	dead    []*os.File
	spare   []*os.File // replaces dead while a batch is freed
	stopped bool       // no more batching
}

func newReaper() *reaper {
	null, err := os.Open(os.DevNull)
	if err != nil {
		null = nil // without /dev/null, close normally
	}
	return &reaper{null: null}
}

// closeSocket closes the socket of file, whose descriptor is fd, and queues the file for reaping.
func (r *reaper) closeSocket(fd int, file *os.File) error {
	if r == nil || r.null == nil || !replaceWithNull(int(r.null.Fd()), fd) {
		return file.Close()
	}
	r.mu.Lock()
	r.dead = append(r.dead, file)
	full := len(r.dead) >= reapBatchSize || r.stopped
	r.mu.Unlock()
	if full {
		return r.reap()
	}
	return nil
}

// replaceWithNull duplicates /dev/null over a socket's descriptor.
func replaceWithNull(null, fd int) bool {
	for {
		_, _, errno := syscall.RawSyscall(syscall.SYS_DUP3, uintptr(null), uintptr(fd), syscall.O_CLOEXEC)
		if errno != syscall.EINTR && errno != syscall.EBUSY {
			return errno == 0
		}
	}
}

// reap frees the descriptors of closed connections.
func (r *reaper) reap() error {
	r.mu.Lock()
	batch := r.dead
	r.dead, r.spare = r.spare, nil
	r.mu.Unlock()
	var errs []error
	for i, file := range batch {
		if err := file.Close(); err != nil {
			errs = append(errs, err)
		}
		batch[i] = nil
	}
	r.mu.Lock()
	r.spare = batch[:0]
	r.mu.Unlock()
	return errors.Join(errs...)
}

// stop reaps the pending descriptors. Those closed later are freed immediately.
func (r *reaper) stop() error {
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()
	return r.reap()
}
