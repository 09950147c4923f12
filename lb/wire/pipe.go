package wire

import (
	"io"
	"runtime"
	"sync"
	"syscall"
)

// pipe is a kernel buffer that moves data between two sockets without copying it to user space.
type pipe struct {
	r, w     int
	buffered int             // bytes in the pipe
	cleanup  runtime.Cleanup // closes a pipe that the pool has dropped

	// State shared between fill and its callback.
	ready func(fd uintptr) bool // p.spliceFrom, bound once
	limit int
	err   error
}

// pipeSize is the pipe capacity, large enough to move a typical body in a few splices.
const pipeSize = 256 << 10

var pipes = sync.Pool{New: func() any { return openPipe() }}

// openPipe returns a new pipe, or nil if the process is out of file descriptors.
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
	_ = syscall.Close(fds[0]) // the contents are no longer needed
	_ = syscall.Close(fds[1])
}

// free returns an empty pipe to the pool and closes a non-empty one. p may be nil.
func (p *pipe) free() {
	switch {
	case p == nil:
	case p.buffered == 0:
		pipes.Put(p)
	default:
		p.cleanup.Stop()
		closePipe([2]int{p.r, p.w})
	}
}

// spliceFlags is SPLICE_F_MOVE|SPLICE_F_NONBLOCK. SPLICE_F_MORE is omitted because it would delay the last bytes.
const spliceFlags = 1 | 2

// splice moves up to n bytes between two descriptors, one of which must be a pipe.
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

// fill waits for data on src and splices up to n bytes into the empty pipe.
func (p *pipe) fill(src *Socket, n int64) error {
	p.limit = int(min(n, pipeSize))
	if err := src.Serve(p.ready); err != nil {
		return err
	}
	return p.err
}

// spliceFrom is the callback of fill.
func (p *pipe) spliceFrom(fd uintptr) bool {
	if p.buffered, p.err = splice(fd, uintptr(p.w), p.limit); p.buffered == 0 && p.err == nil {
		p.err = io.ErrUnexpectedEOF
	}
	return p.err != syscall.EAGAIN
}

// spliceTo moves as much as the socket accepts without blocking.
func (p *pipe) spliceTo(to uintptr) (moved int, err error) {
	for p.buffered > 0 && err == nil {
		var n int
		n, err = splice(uintptr(p.r), to, p.buffered)
		p.buffered, moved = p.buffered-n, moved+n
	}
	return moved, err
}

// readAll reads the pipe's contents into a new buffer.
func (p *pipe) readAll() ([]byte, error) {
	buf := make([]byte, p.buffered)
	n, err := syscall.Read(p.r, buf)
	if err != nil {
		return nil, err
	}
	if p.buffered -= n; p.buffered > 0 {
		return nil, io.ErrUnexpectedEOF
	}
	return buf, nil
}
