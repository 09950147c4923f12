package wire

import (
	"io"
	"runtime"
	"sync"
	"syscall"
)

// pipe is a kernel buffer between two sockets: bytes pass through it without
// entering the process.
type pipe struct {
	r, w    int
	held    int             // bytes inside
	cleanup runtime.Cleanup // closes one that the pool has dropped

	// What awaitBytes shares with its callback.
	ready func(fd uintptr) bool // p.filled, bound once
	most  int64
	err   error
}

// pipeSize is what a pipe can hold: large enough that a body of usual size
// takes few turns.
const pipeSize = 256 << 10

var pipes = sync.Pool{New: func() any { return openPipe() }}

// openPipe returns nil where the process has no descriptors left.
func openPipe() *pipe {
	var fds [2]int
	if err := syscall.Pipe2(fds[:], syscall.O_CLOEXEC|syscall.O_NONBLOCK); err != nil {
		return nil
	}
	// An unprivileged process may be over its quota; the default size works too.
	_, _, _ = syscall.RawSyscall(syscall.SYS_FCNTL, uintptr(fds[0]), syscall.F_SETPIPE_SZ, pipeSize)
	p := &pipe{r: fds[0], w: fds[1]}
	p.ready = p.filled
	p.cleanup = runtime.AddCleanup(p, closePipe, fds)
	return p
}

func closePipe(fds [2]int) {
	_ = syscall.Close(fds[0]) // nobody waits for what is in it
	_ = syscall.Close(fds[1])
}

// free gives an empty pipe back, and closes another; p may be nil.
func (p *pipe) free() {
	switch {
	case p == nil:
	case p.held == 0:
		pipes.Put(p)
	default:
		p.cleanup.Stop()
		closePipe([2]int{p.r, p.w})
	}
}

// spliceFlags are those of splice(2): move, do not block. That more follows
// (SPLICE_F_MORE) is not said: the end of what came would wait for it.
const spliceFlags = 1 | 2

// splice moves up to n bytes between two descriptors, one of them a pipe's.
func splice(from, to uintptr, n int) (int, error) {
	for {
		m, _, errno := syscall.RawSyscall6(syscall.SYS_SPLICE, from, 0, to, 0, uintptr(n), spliceFlags)
		switch {
		case errno == syscall.EINTR:
			continue
		case errno != 0:
			return 0, errno
		}
		return int(m), nil
	}
}

// fill takes what a socket has of n bytes into an empty pipe, perhaps nothing.
func (p *pipe) fill(from uintptr, n int64) (err error) {
	switch p.held, err = splice(from, uintptr(p.w), int(min(n, pipeSize))); {
	case err == syscall.EAGAIN:
		return nil
	case err == nil && p.held == 0:
		return io.ErrUnexpectedEOF
	}
	return err
}

// drain moves into a socket what that takes at once.
func (p *pipe) drain(to uintptr) (moved int, err error) {
	for p.held > 0 && err == nil {
		var n int
		n, err = splice(uintptr(p.r), to, p.held)
		p.held, moved = p.held-n, moved+n
	}
	return moved, err
}

// take reads what the pipe holds.
func (p *pipe) take() ([]byte, error) {
	buf := make([]byte, p.held)
	n, err := syscall.Read(p.r, buf)
	p.held -= n
	if err == nil && p.held > 0 {
		err = io.ErrUnexpectedEOF
	}
	return buf[:n], err
}
