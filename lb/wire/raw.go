package wire

import (
	"io"
	"syscall"
	"time"
	"unsafe"
)

var started = time.Now()

// Now returns a monotonic time in nanoseconds. Only differences are meaningful.
func Now() int64 { return int64(time.Since(started)) }

// MonoTime converts t to the clock of Now.
func MonoTime(t time.Time) int64 { return int64(t.Sub(started)) }

// recvfrom and sendto have a shorter kernel path than the generic read and write.

// ReadNow reads without blocking. It returns syscall.EAGAIN if no data is available and io.EOF if the peer has closed
// its side.
func ReadNow(fd uintptr, p []byte) (int, error) { return readNow(fd, p, 0) }

// peekNow is like ReadNow for one byte, but does not consume it.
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

// writeNow writes without blocking. It returns syscall.EAGAIN if the send buffer is full.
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

// unackedBytes returns the number of bytes in the send queue that are unsent or unacknowledged.
func unackedBytes(fd uintptr) (int, error) {
	var n int32
	if _, _, errno := syscall.RawSyscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&n))); errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
