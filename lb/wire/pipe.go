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

	// What fill shares with its callback.
	ready func(fd uintptr) bool // p.spliceFrom, bound once
	most  int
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
	p.ready = p.spliceFrom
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

// fill waits for bytes, and takes what src has of n into an empty pipe.
func (p *pipe) fill(src *Socket, n int64) error {
	p.most = int(min(n, pipeSize))
	if err := src.Serve(p.ready); err != nil {
		return err
	}
	return p.err
}

// spliceFrom is the callback of fill.
func (p *pipe) spliceFrom(fd uintptr) bool {
	if p.held, p.err = splice(fd, uintptr(p.w), p.most); p.held == 0 && p.err == nil {
		p.err = io.ErrUnexpectedEOF
	}
	return p.err != syscall.EAGAIN
}

// spliceTo moves into a socket what that takes at once.
func (p *pipe) spliceTo(to uintptr) (moved int, err error) {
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
	if err != nil {
		return nil, err
	}
	if p.held -= n; p.held > 0 {
		return nil, io.ErrUnexpectedEOF
	}
	return buf, nil
}
