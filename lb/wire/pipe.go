package wire

import (
	"io"
	"runtime"
	"sync"
	"syscall"

	"github.com/weir-lb/weir/lb/yield"
)

// splicePipe is a kernel buffer that moves data between two sockets without copying it to user space.
type splicePipe struct {
	readFD, writeFD int
	bufferedBytes   int             // bytes in the pipe
	cleanup         runtime.Cleanup // closes the descriptors if the pipe is garbage collected

	// State shared between fill and its callback.
	readyCallback  func(fd uintptr) bool // p.spliceFrom, stored once to avoid allocating a method value
	maxSpliceBytes int
	spliceErr      error
	pacer          *yield.Pacer // of the source
}

// pipeSize is the pipe capacity, large enough to move a typical body in a few splices.
const pipeSize = 256 << 10

var pipePool = sync.Pool{New: func() any { return openPipe() }}

// openPipe returns a new pipe, or nil if the process is out of file descriptors.
func openPipe() *splicePipe {
	var fds [2]int
	if err := syscall.Pipe2(fds[:], syscall.O_CLOEXEC|syscall.O_NONBLOCK); err != nil {
		return nil
	}
	// Ignore failure: an unprivileged process may be over its pipe quota, and the default size works too.
	_, _, _ = syscall.RawSyscall(syscall.SYS_FCNTL, uintptr(fds[0]), syscall.F_SETPIPE_SZ, pipeSize)
	p := &splicePipe{readFD: fds[0], writeFD: fds[1]}
	p.readyCallback = p.spliceFrom
	p.cleanup = runtime.AddCleanup(p, closePipe, fds)
	return p
}

func closePipe(fds [2]int) {
	_ = syscall.Close(fds[0]) // the pipe's contents are no longer needed, so errors are ignored
	_ = syscall.Close(fds[1])
}

// free returns an empty pipe to the pool and closes a non-empty one. p may be nil.
func (p *splicePipe) free() {
	switch {
	case p == nil:
	case p.bufferedBytes == 0:
		pipePool.Put(p)
	default:
		p.cleanup.Stop()
		closePipe([2]int{p.readFD, p.writeFD})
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
func (p *splicePipe) fill(src *Socket, n int64) error {
	p.maxSpliceBytes = int(min(n, pipeSize))
	p.pacer = src.pacer()
	if err := src.Serve(p.readyCallback); err != nil {
		return err
	}
	return p.spliceErr
}

// spliceFrom splices data from socket fd into the pipe. fill calls it when the socket may be readable.
func (p *splicePipe) spliceFrom(fd uintptr) bool {
	p.pacer.Checkpoint()
	p.bufferedBytes, p.spliceErr = splice(fd, uintptr(p.writeFD), p.maxSpliceBytes)
	if p.bufferedBytes == 0 && p.spliceErr == nil {
		p.spliceErr = io.ErrUnexpectedEOF
	}
	return p.spliceErr != syscall.EAGAIN
}

// spliceTo moves as much as the socket accepts without blocking.
func (p *splicePipe) spliceTo(to uintptr) (moved int, err error) {
	for p.bufferedBytes > 0 && err == nil {
		var n int
		n, err = splice(uintptr(p.readFD), to, p.bufferedBytes)
		p.bufferedBytes = p.bufferedBytes - n
		moved = moved + n
	}
	return moved, err
}

func (p *splicePipe) readAll() ([]byte, error) {
	buf := make([]byte, p.bufferedBytes)
	n, err := syscall.Read(p.readFD, buf)
	if err != nil {
		return nil, err
	}
	p.bufferedBytes -= n
	if p.bufferedBytes > 0 {
		return nil, io.ErrUnexpectedEOF
	}
	return buf, nil
}
