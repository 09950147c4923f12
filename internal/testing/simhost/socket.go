package simhost

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// stream is an *endpoint, or the *descriptor in front of it.
type stream interface {
	io.ReadWriteCloser
	CloseWrite() error
	SetDeadline(time.Time) error
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// conn is the net.Conn of an endpoint.
type conn struct {
	stream
	endpoint *endpoint
}

func newConn(e *endpoint) *conn { return &conn{stream: e, endpoint: e} }

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.endpoint.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.endpoint.remote }

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.stream.Read(p)
	return n, opError("read", c.LocalAddr(), c.RemoteAddr(), err)
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.stream.Write(p)
	return n, opError("write", c.LocalAddr(), c.RemoteAddr(), err)
}

// opError wraps an error as package net does.
func opError(op string, local, remote net.Addr, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: op, Net: local.Network(), Source: local, Addr: remote, Err: err}
}

// SyscallConn implements syscall.Conn. The first call must precede any other use of c. It puts a real socket pair in front of the
// endpoint, through which a reset looks like the end of the stream.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if d, ok := c.stream.(*descriptor); ok {
		return d.SyscallConn()
	}
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	poller := c.endpoint.process.network.poller
	front := poller.add(fds[0])
	back := poller.add(fds[1])
	c.stream = front
	go forwardInput(back, c.endpoint)
	go forwardOutput(c.endpoint, back, front.released)
	return front.SyscallConn()
}

const forwardBufferSize = 2 << 10

// forwardInput copies from the network to the socket pair.
func forwardInput(back *descriptor, e *endpoint) {
	_, _ = io.CopyBuffer(back, e, make([]byte, forwardBufferSize)) // the reader sees any error as the end
	_ = back.CloseWrite()
}

// forwardOutput copies from the socket pair to the network, and closes both once the connection is closed or broken.
func forwardOutput(e *endpoint, back *descriptor, closed <-chan struct{}) {
	defer e.Close()
	defer back.Close()
	if _, err := io.CopyBuffer(e, back, make([]byte, forwardBufferSize)); err != nil {
		return
	}
	_ = e.CloseWrite()
	select {
	case <-closed:
	case <-e.process.alive.Done():
	}
}
