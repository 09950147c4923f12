// Package fdpass passes file descriptors between weir's processes over Unix sockets (SCM_RIGHTS).
package fdpass

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
)

// SocketPair returns both ends of a new socket pair of the given type, such as syscall.SOCK_STREAM.
func SocketPair(typ int) (a, b *os.File, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, typ|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	return NewFile(fds[0]), NewFile(fds[1]), nil
}

// NewFile returns a file that owns fd.
func NewFile(fd int) *os.File { return os.NewFile(uintptr(fd), fmt.Sprint("fd ", fd)) }

// FileConn converts f to a connection and closes f.
func FileConn(f *os.File) (*net.UnixConn, error) {
	defer f.Close()
	c, err := net.FileConn(f) // FileConn duplicates the descriptor
	if err != nil {
		return nil, err
	}
	conn, ok := c.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(fmt.Errorf("%s is not a Unix socket", f.Name()), c.Close())
	}
	return conn, nil
}

// Send writes a short message with the descriptors of files attached.
func Send(c *net.UnixConn, b []byte, files ...*os.File) error { return send(c, b, files, nil) }

// send writes b with the descriptors of files attached. It nests a Control call for each file to keep the descriptor
// open, because [os.File.Fd] would switch it to blocking mode in every process that shares it.
func send(c *net.UnixConn, b []byte, files []*os.File, fds []int) error {
	if len(files) == 0 {
		var rights []byte
		if len(fds) > 0 {
			rights = syscall.UnixRights(fds...)
		}
		_, _, err := c.WriteMsgUnix(b, rights, nil)
		return err
	}
	raw, err := files[0].SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = send(c, b, files[1:], append(fds, int(fd))) })
	return errors.Join(closed, err)
}

// Receive fills b and returns up to maxFiles attached descriptors, which the caller must close.
func Receive(c *net.UnixConn, b []byte, maxFiles int) (fds []int, err error) {
	rights := make([]byte, syscall.CmsgSpace(4*maxFiles))
	n, size, _, _, err := c.ReadMsgUnix(b, rights) // ReadMsgUnix sets close-on-exec on the received descriptors
	if err != nil {
		return nil, err
	}
	list, err := syscall.ParseSocketControlMessage(rights[:size])
	if len(list) > 0 { // the kernel puts all descriptors in one control message
		fds, err = syscall.ParseUnixRights(&list[0])
	}
	if err == nil {
		_, err = io.ReadFull(c, b[n:])
	}
	if err != nil {
		CloseAll(fds)
		return nil, err
	}
	return fds, nil
}

// CloseAll closes received descriptors that are not needed.
func CloseAll(fds []int) {
	for _, fd := range fds {
		_ = syscall.Close(fd)
	}
}
