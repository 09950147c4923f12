package bgp

import (
	"errors"
	"io"
	"net/netip"
	"os"
	"syscall"
	"time"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"golang.org/x/sys/unix"
)

const (
	peekSize     = 16 * packet.BGP_MAX_MESSAGE_LENGTH
	writeTimeout = 5 * time.Second // it also limits the TCP handshake, for which the first write waits
)

// socket is the TCP socket of a connection. It takes only whole messages from the kernel, so that another process can continue to read
// whenever this one stops or crashes.
type socket struct {
	file   *os.File
	raw    syscall.RawConn
	buffer []byte
	unread []byte // whole messages, in buffer
}

func newSocket(file *os.File) *socket {
	raw, _ := file.SyscallConn() // it fails only for a nil file
	return &socket{file: file, raw: raw, buffer: make([]byte, peekSize)}
}

// receive returns the next message, which is valid until the next call. It returns nil if none arrives before the deadline.
func (s *socket) receive(deadline time.Time) ([]byte, error) {
	if len(s.unread) == 0 {
		if err := s.fill(deadline); err != nil || len(s.unread) == 0 {
			return nil, err
		}
	}
	return s.nextUnread(), nil
}

func (s *socket) nextUnread() []byte {
	length, _ := nextMessageLength(s.unread) // fill has checked it
	message := s.unread[:length]
	s.unread = s.unread[length:]
	return message
}

func (s *socket) fill(deadline time.Time) (readErr error) {
	try := func(fd uintptr) bool {
		readErr = s.takeWholeMessages(int(fd))
		return readErr != nil || len(s.unread) > 0
	}
	err := s.file.SetReadDeadline(deadline)
	if err == nil {
		err = s.raw.Read(try)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) { // if this process has stalled, Read has not even tried
		err = s.raw.Control(func(fd uintptr) { try(fd) })
	}
	return errors.Join(readErr, err)
}

func (s *socket) takeWholeMessages(fd int) error {
	n, _, err := unix.Recvfrom(fd, s.buffer, unix.MSG_PEEK|unix.MSG_DONTWAIT)
	switch {
	case err == unix.EAGAIN || err == unix.EINTR:
		return nil
	case err != nil:
		return err
	case n == 0:
		return io.EOF
	}
	whole, err := wholeMessagesLength(s.buffer[:n])
	if whole == 0 {
		return err
	}
	n, _, err = unix.Recvfrom(fd, s.buffer[:whole], unix.MSG_DONTWAIT)
	if err == nil && n != whole {
		err = io.ErrUnexpectedEOF
	}
	if err == nil {
		s.unread = s.buffer[:whole]
	}
	return err
}

// wholeMessagesLength returns how many bytes at the start of b are whole messages, and an error if a malformed header follows.
func wholeMessagesLength(b []byte) (total int, err error) {
	for {
		length, err := nextMessageLength(b[total:])
		if length == 0 {
			return total, err
		}
		total += length
	}
}

// send writes messages with one system call.
func (s *socket) send(messages ...*packet.BGPMessage) error {
	var b []byte
	for _, m := range messages {
		encoded, err := m.Serialize()
		if err != nil {
			return err
		}
		b = append(b, encoded...)
	}
	if err := s.file.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := s.file.Write(b)
	if pathErr, ok := errors.AsType[*os.PathError](err); ok {
		return pathErr.Err
	}
	return err
}

// localAddr returns the socket's own address.
func (s *socket) localAddr() (addr netip.Addr, err error) {
	var name unix.Sockaddr
	controlErr := s.raw.Control(func(fd uintptr) { name, err = unix.Getsockname(int(fd)) })
	switch name := name.(type) {
	case *unix.SockaddrInet4:
		addr = netip.AddrFrom4(name.Addr)
	case *unix.SockaddrInet6:
		addr = netip.AddrFrom16(name.Addr)
	}
	return addr, errors.Join(controlErr, err)
}

// close ends the connection, even if another process has the socket too. It first sends the notification, unless that is nil.
// Errors are ignored, because the neighbor notices the end either way.
func (s *socket) close(notification *packet.BGPMessage) {
	if notification != nil {
		_ = s.send(notification)
	}
	_ = s.raw.Control(func(fd uintptr) {
		_ = unix.Shutdown(int(fd), unix.SHUT_RDWR)
		// With unread data, closing would send a reset, which can overtake the notification.
		_, _, _ = unix.Recvfrom(int(fd), s.buffer, unix.MSG_DONTWAIT)
	})
	_ = s.file.Close()
}
