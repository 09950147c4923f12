package wire

import (
	"errors"
	"io"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// This file saves an eighth of what a reply of 100 KB costs over plain HTTP/1
// (get-100k of the bench). It stands behind SpliceFrom, which may as well move
// nothing: then bodies are read and written like others.

// pipe is a kernel buffer between two sockets: bytes pass through it without
// entering the process.
type pipe struct {
	r, w    int
	held    int             // bytes inside
	cleanup runtime.Cleanup // closes one that the pool has dropped

	// What SpliceFrom works on.
	fill, drain func(fd uintptr) bool // p.fillFrom and p.drainTo, bound once
	most        int                   // bytes that fill may take
	waits       bool                  // for the first of them
	err         error                 // of the last fill or drain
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
	p.fill, p.drain = p.fillFrom, p.drainTo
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

// Splicing is how SpliceFrom ended.
type Splicing struct {
	Moved int64 // bytes that reached the peer
	// Rest are bytes that src has delivered and the peer did not take at once;
	// the splicing stopped there. Void at the next use of the socket.
	Rest []byte
	// Source and Peer tell which side failed, if one did.
	Source, Peer error
}

// SpliceFrom sends a head, of which sent tells how much went, and behind it n
// bytes that src receives, without copying these through the process, as long
// as the peer of s takes what comes. Between two arrivals as much time may pass
// as patience allows (0: any). Where the kernel gives no pipe, nothing is moved
// and nothing has failed. In a Serve callback of s, fd is its descriptor;
// otherwise it is 0.
func (s *Socket) SpliceFrom(fd uintptr, head []byte, src *Socket, n int64, patience time.Duration) (sent int, done Splicing) {
	p, _ := pipes.Get().(*pipe)
	if p == nil {
		sent, done.Peer = s.writeHead(fd, head, false)
		return sent, done
	}
	defer p.free()
	src.ReadWithin(Now(), patience)
	done.Source = src.fillPipe(p, n, false) // what is there already, for the head to leave with it
	sent, done.Peer = s.writeHead(fd, head, p.held > 0)
	for done.Source == nil && done.Peer == nil && done.Moved < n {
		held := p.held
		if held == 0 {
			src.ReadWithin(Now(), patience)
			done.Source = src.fillPipe(p, n-done.Moved, true)
			continue
		}
		done.Peer = s.drainPipe(p, fd)
		done.Moved += int64(held - p.held)
		if done.Peer == nil && p.held > 0 {
			done.Rest, done.Peer = p.take()
			break
		}
	}
	return sent, done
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

// fillPipe takes what is there of n bytes into an empty pipe; waits: at least one.
func (s *Socket) fillPipe(p *pipe, n int64, waits bool) error {
	p.most, p.waits = int(min(n, pipeSize)), waits
	if err := s.wait(p.fill); err != nil {
		return err
	}
	return p.err
}

// fillFrom is the callback of fillPipe.
func (p *pipe) fillFrom(fd uintptr) bool {
	switch p.held, p.err = splice(fd, uintptr(p.w), p.most); {
	case p.err == syscall.EAGAIN:
		p.err = nil
		return !p.waits
	case p.err == nil && p.held == 0:
		p.err = io.ErrUnexpectedEOF
	}
	return true
}

// drainPipe moves into the socket what it takes at once.
func (s *Socket) drainPipe(p *pipe, fd uintptr) error {
	if fd != 0 {
		p.drainTo(fd)
	} else if err := s.raw.Write(p.drain); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return p.err
}

// drainTo is the callback of drainPipe.
func (p *pipe) drainTo(fd uintptr) bool {
	for p.err = nil; p.held > 0 && p.err == nil; {
		var n int
		n, p.err = splice(uintptr(p.r), fd, p.held)
		p.held -= n
	}
	if p.err == syscall.EAGAIN {
		p.err = nil
	}
	return true
}
