package wire

import (
	"errors"
	"syscall"
	"unsafe"
)

// GrowReceiveWindow lets the peer send n bytes before any are read, so a large message arrives without waiting for
// window updates. This saves 10% of the cost of a 100 KB response that is copied through memory (the h2-100k
// benchmark). Without it, the kernel grows the window gradually.
//
// It raises SO_RCVLOWAT to n, which makes the kernel enlarge the receive buffer, and then resets it. Unlike SO_RCVBUF,
// this leaves autotuning on. On kernels that do not behave this way it has no effect.
func (s *Socket) GrowReceiveWindow(n int) {
	_, _ = s.withFD(func(fd uintptr) (int, error) { return 0, errors.Join(setRcvLowat(fd, n), setRcvLowat(fd, 1)) })
}

// setRcvLowat sets SO_RCVLOWAT. The call does not block, so it bypasses the scheduler.
func setRcvLowat(fd uintptr, n int) error {
	mark := int32(n)
	_, _, errno := syscall.RawSyscall6(syscall.SYS_SETSOCKOPT, fd, syscall.SOL_SOCKET, syscall.SO_RCVLOWAT,
		uintptr(unsafe.Pointer(&mark)), unsafe.Sizeof(mark), 0)
	if errno != 0 {
		return errno
	}
	return nil
}
