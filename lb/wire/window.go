package wire

import (
	"errors"
	"syscall"
	"unsafe"
)

// OpenWindow saves a tenth of what a reply of 100 KB costs that passes through
// memory (h2-100k of the bench); without it the kernel opens the window by
// itself, while the reply comes.
//
// It lets the peer send n bytes before any are read, so that a long
// message comes without a wait for news of room. For a socket that is to wake
// its reader only once so much is there (SO_RCVLOWAT) the kernel makes room for
// as much, and goes on to enlarge it by itself, which it does no more after
// SO_RCVBUF; then the mark is put back. Where the kernel does not do so,
// messages come as without it.
func (s *Socket) OpenWindow(n int) {
	_, _ = s.withFD(func(fd uintptr) (int, error) { return 0, errors.Join(setLowMark(fd, n), setLowMark(fd, 1)) })
}

// setLowMark sets from how many bytes on a socket is readable. It does not
// block, and is not announced to the scheduler.
func setLowMark(fd uintptr, n int) error {
	mark := int32(n)
	_, _, errno := syscall.RawSyscall6(syscall.SYS_SETSOCKOPT, fd, syscall.SOL_SOCKET, syscall.SO_RCVLOWAT,
		uintptr(unsafe.Pointer(&mark)), unsafe.Sizeof(mark), 0)
	if errno != 0 {
		return errno
	}
	return nil
}
