package wire

import (
	"io"
	"os"
	"runtime"
	"syscall"
)

// SendFile sends a head and n bytes of a file behind it, which the kernel moves
// without copying them through the process; sent and moved tell how much of
// each went.
func (s *Socket) SendFile(head []byte, f *os.File, offset, n int64) (sent int, moved int64, err error) {
	// MSG_MORE: the head leaves in one segment with the beginning of the file.
	if sent, err = s.offer(func(fd uintptr) (int, error) { return writeNow(fd, head, syscall.MSG_MORE) }); err == nil {
		sent, err = s.writeSlowly(head, sent)
	}
	for err == nil && moved < n {
		at, piece := offset+moved, int(min(n-moved, sendPiece))
		var m int
		if m, err = s.withFD(func(fd uintptr) (int, error) { return sendFile(fd, f, at, piece) }); err == syscall.EAGAIN {
			m, err = s.sendFileSlowly(f, at, piece)
		}
		moved += int64(m)
	}
	return sent, moved, err
}

// sendPiece is sent between two looks at the clock.
const sendPiece = 1 << 20

// sendFileSlowly waits for the peer to take some of n bytes.
func (s *Socket) sendFileSlowly(f *os.File, offset int64, n int) (moved int, err error) {
	if err := s.armWrite(); err != nil {
		return 0, err
	}
	waited := s.raw.Write(func(fd uintptr) bool {
		moved, err = sendFile(fd, f, offset, n)
		return err != syscall.EAGAIN
	})
	if waited != nil {
		return 0, timedOut(s.failed(waited))
	}
	return moved, err
}

// sendFile makes one system call, which may wait for the disk and therefore
// is announced to the scheduler. The error is syscall.EAGAIN when the socket
// takes nothing.
func sendFile(socket uintptr, f *os.File, offset int64, n int) (int, error) {
	defer runtime.KeepAlive(f)
	for {
		switch m, err := syscall.Sendfile(int(socket), int(f.Fd()), &offset, n); {
		case err == syscall.EINTR:
		case err == syscall.EAGAIN:
			return 0, err
		case err != nil:
			return 0, os.NewSyscallError("sendfile", err)
		case m == 0:
			return 0, io.ErrUnexpectedEOF
		default:
			return m, nil
		}
	}
}
