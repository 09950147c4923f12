package listen

import (
	"errors"
	"os"
	"sync"
	"syscall"
)

// reapBatchSize is how many closed connections accumulate before their descriptors are freed.
const reapBatchSize = 64

// fdReaper closes connections in two steps. First a raw dup3 replaces the socket with /dev/null, which closes the socket
// immediately. Later the descriptor and the runtime's state are freed in batches. Each close through package os
// notifies the scheduler and wakes the runtime's sysmon thread, which on a partly loaded host with short connections
// costs a tenth of the process's CPU time.
type fdReaper struct {
	devNull *os.File // if nil, connections are closed in one step

	mu            sync.Mutex
	closedFiles   []*os.File
	spareFileList []*os.File // empty slice that replaces closedFiles while that batch is being closed
	stopped       bool       // if set, descriptors are freed at once instead of in batches
}

func newFDReaper() *fdReaper {
	null, _ := os.Open(os.DevNull) // if this fails, connections are closed without batching
	return &fdReaper{devNull: null}
}

// closeSocket closes the socket behind descriptor fd at once, and queues file so that the descriptor itself is freed
// later in a batch.
func (r *fdReaper) closeSocket(fd int, file *os.File) error {
	if r == nil || r.devNull == nil || !replaceFDWithDevNull(int(r.devNull.Fd()), fd) {
		return file.Close()
	}
	r.mu.Lock()
	r.closedFiles = append(r.closedFiles, file)
	full := len(r.closedFiles) >= reapBatchSize || r.stopped
	r.mu.Unlock()
	if full {
		return r.reap()
	}
	return nil
}

// replaceFDWithDevNull duplicates /dev/null over a socket's descriptor.
func replaceFDWithDevNull(null, fd int) bool {
	for {
		_, _, errno := syscall.RawSyscall(syscall.SYS_DUP3, uintptr(null), uintptr(fd), syscall.O_CLOEXEC)
		if errno != syscall.EINTR && errno != syscall.EBUSY {
			return errno == 0
		}
	}
}

// reap frees the file descriptors that closed connections still occupy.
func (r *fdReaper) reap() error {
	r.mu.Lock()
	batch := r.closedFiles
	r.closedFiles = r.spareFileList
	r.spareFileList = nil
	r.mu.Unlock()
	var errs []error
	for i, file := range batch {
		if err := file.Close(); err != nil {
			errs = append(errs, err)
		}
		batch[i] = nil
	}
	r.mu.Lock()
	r.spareFileList = batch[:0]
	r.mu.Unlock()
	return errors.Join(errs...)
}

// stop reaps the pending descriptors. Those closed later are freed immediately.
func (r *fdReaper) stop() error {
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()
	return r.reap()
}
