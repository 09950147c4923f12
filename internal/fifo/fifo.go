// Package fifo opens and reads files that may turn out to be named pipes or devices. Those can block forever, so that one
// wrong file name would hang a configuration test and all later reloads. A pipe is also a documented way to supply
// passwords and to receive logs, so its other end gets some time.
package fifo

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Timeout is how long to wait for the other end of a pipe, or for a device.
const Timeout = 10 * time.Second

const readerPollInterval = 10 * time.Millisecond

// OpenFile is like os.OpenFile, but does not wait for the writer of a named pipe, and fails with ETIMEDOUT if one that it
// opens for writing has no reader within Timeout. Read the file through NewReader.
func OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return openFile(name, flag, perm, Timeout)
}

func openFile(name string, flag int, perm fs.FileMode, timeout time.Duration) (*os.File, error) {
	if flag&syscall.O_ACCMODE == os.O_RDONLY {
		return os.OpenFile(name, flag|syscall.O_NONBLOCK, perm)
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Type() != fs.ModeNamedPipe {
		return os.OpenFile(name, flag, perm)
	}
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); time.Sleep(readerPollInterval) {
		f, err := os.OpenFile(name, flag|syscall.O_NONBLOCK, perm)
		if !errors.Is(err, syscall.ENXIO) {
			return f, err
		}
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ETIMEDOUT}
}

// NewReader returns a reader of f, which was opened with O_NONBLOCK. If f is a pipe or a device, reads fail with ETIMEDOUT
// once Timeout has passed.
func NewReader(f *os.File) io.Reader { return newReader(f, Timeout) }

func newReader(f *os.File, timeout time.Duration) io.Reader {
	if f.SetReadDeadline(time.Now().Add(timeout)) != nil {
		return f // an ordinary file, which never waits for another process
	}
	return reader{f}
}

type reader struct{ file *os.File }

func (r reader) Read(p []byte) (n int, err error) {
	raw, err := r.file.SyscallConn()
	if err == nil {
		err = raw.Read(isReadable) // a named pipe that has not had a writer yet would read as empty
	}
	if err == nil {
		n, err = r.file.Read(p)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = &fs.PathError{Op: "read", Path: r.file.Name(), Err: syscall.ETIMEDOUT}
	}
	return n, err
}

// isReadable reports whether fd has data, has reached its end or has failed.
func isReadable(fd uintptr) bool {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		if err != unix.EINTR {
			return n != 0
		}
	}
}
