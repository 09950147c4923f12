package wire

import (
	"io"
	"os"
	"runtime"
	"syscall"
)

// SendFile sends header followed by n bytes of f, using sendfile(2) for the file. It returns the number of header bytes
// sent and file bytes moved.
func (s *Socket) SendFile(header []byte, f *os.File, offset, n int64) (sent int, moved int64, err error) {
	// MSG_MORE puts the header in the same segment as the start of the file.
	sent, err = s.tryWriteFunc(func(fd uintptr) (int, error) { return writeNonblocking(fd, header, syscall.MSG_MORE) })
	if err == nil {
		sent, err = s.writeBlocking(header, sent)
	}
	for err == nil && moved < n {
		at := offset + moved
		chunk := int(min(n-moved, sendfileChunkSize))
		var m int
		m, err = s.withFD(func(fd uintptr) (int, error) { return sendFile(fd, f, at, chunk) })
		if err == syscall.EAGAIN {
			m, err = s.sendFileBlocking(f, at, chunk)
		}
		moved += int64(m)
	}
	return sent, moved, err
}

// sendfileChunkSize is the most that is sent between two deadline updates.
const sendfileChunkSize = 1 << 20

// sendFileBlocking waits until the socket is writable and sends up to n bytes.
func (s *Socket) sendFileBlocking(f *os.File, offset int64, n int) (moved int, err error) {
	if err := s.armWriteDeadline(); err != nil {
		return 0, err
	}
	s.beginWriteWait()
	waitErr := s.rawConn.Write(func(fd uintptr) bool {
		moved, err = sendFile(fd, f, offset, n)
		return err != syscall.EAGAIN
	})
	s.endWriteWait(moved)
	if waitErr != nil {
		return 0, mapTimeoutError(s.mapClosedError(waitErr))
	}
	return moved, err
}

// sendFile makes one sendfile call. It may block on the disk, so it is not a raw system call. It returns syscall.EAGAIN
// if the send buffer is full.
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
