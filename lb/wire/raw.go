package wire

import (
	"io"
	"syscall"
	"time"
	"unsafe"
)

var started = time.Now()

// Now is a monotonic clock in nanoseconds; only differences mean anything.
func Now() int64 { return int64(time.Since(started)) }

// At is what Now returned at a time.
func At(t time.Time) int64 { return int64(t.Sub(started)) }

// recvfrom and sendto take a shorter way through the kernel than read and
// write, which serve all kinds of files.

// ReadNow reads what is there without waiting. The error is syscall.EAGAIN
// when there is nothing and io.EOF when the peer has ended its side.
func ReadNow(fd uintptr, p []byte) (int, error) { return readNow(fd, p, 0) }

// peekNow is ReadNow for one byte, which stays where it is.
func peekNow(fd uintptr) (byte, error) {
	var one [1]byte
	_, err := readNow(fd, one[:], syscall.MSG_PEEK)
	return one[0], err
}

func readNow(fd uintptr, p []byte, flags uintptr) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for {
		n, _, errno := syscall.RawSyscall6(syscall.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), flags, 0, 0)
		switch {
		case errno == syscall.EINTR:
			continue
		case errno != 0:
			return 0, errno
		case n == 0:
			return 0, io.EOF
		}
		return int(n), nil
	}
}

// writeNow writes what the socket takes without waiting. The error is
// syscall.EAGAIN when it takes nothing.
func writeNow(fd uintptr, p []byte, flags uintptr) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for {
		n, _, errno := syscall.RawSyscall6(syscall.SYS_SENDTO, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)),
			flags|syscall.MSG_NOSIGNAL, 0, 0)
		switch {
		case errno == syscall.EINTR:
			continue
		case errno != 0:
			return 0, errno
		}
		return int(n), nil
	}
}

// unconfirmed is how many bytes a socket holds that it has not sent, or that the
// peer has not acknowledged.
func unconfirmed(fd uintptr) (int, error) {
	var n int32
	if _, _, errno := syscall.RawSyscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&n))); errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
