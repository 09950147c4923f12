package simhost

import (
	"cmp"
	"io"
	"net"
	"sync"
	"syscall"
)

// descriptor is a real, non-blocking descriptor whose waits and deadlines use fake time. It implements host.Descriptor.
type descriptor struct {
	deadlines
	fd       int
	poller   *poller
	released chan struct{} // closed with fd

	mu       sync.Mutex
	numUsers int
	closed   bool
	unused   signal
}

// use calls f unless d is closed. Close waits for it.
func (d *descriptor) use(f func(fd uintptr)) error {
	if closed := d.addUsers(1); closed {
		return net.ErrClosed
	}
	defer d.addUsers(-1)
	defer d.poller.expectEvents()
	f(uintptr(d.fd))
	return nil
}

// addUsers changes the number of users. A closed descriptor gets no new ones.
func (d *descriptor) addUsers(delta int) (closed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.closed || delta < 0 {
		d.numUsers += delta
		d.unused.notify()
	}
	return d.closed
}

// await calls try now and after each event of ready, until it returns true.
func (d *descriptor) await(ready *signal, try func(fd uintptr) bool) (err error) {
	expired := ready.await(func() (done bool) {
		err = d.use(func(fd uintptr) { done = try(fd) })
		return done || err != nil
	})
	return cmp.Or(expired, err)
}

// Read implements io.Reader.
func (d *descriptor) Read(p []byte) (n int, err error) {
	waitErr := d.await(&d.readable, func(fd uintptr) bool {
		n, err = syscall.Read(int(fd), p)
		return err != syscall.EAGAIN
	})
	if n <= 0 && len(p) > 0 {
		return 0, cmp.Or(waitErr, err, io.EOF)
	}
	return n, nil
}

// Write implements io.Writer.
func (d *descriptor) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		n := 0
		waitErr := d.await(&d.writable, func(fd uintptr) bool {
			n, err = syscall.SendmsgN(int(fd), p[written:], nil, nil, syscall.MSG_NOSIGNAL)
			return err != syscall.EAGAIN
		})
		written += n
		err = cmp.Or(waitErr, err)
	}
	return written, err
}

// CloseWrite is like that of *net.TCPConn.
func (d *descriptor) CloseWrite() (err error) {
	closed := d.use(func(fd uintptr) { err = syscall.Shutdown(int(fd), syscall.SHUT_WR) })
	return cmp.Or(closed, err)
}

// Close implements host.Descriptor.
func (d *descriptor) Close() error {
	d.mu.Lock()
	wasClosed := d.closed
	d.closed = true
	d.mu.Unlock()
	if wasClosed {
		return net.ErrClosed
	}
	d.readable.notify()
	d.writable.notify()
	_ = d.unused.await(func() bool { // it has no deadline
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.numUsers == 0
	})
	defer close(d.released)
	d.poller.remove(d)
	return syscall.Close(d.fd)
}

// SyscallConn implements host.Descriptor.
func (d *descriptor) SyscallConn() (syscall.RawConn, error) { return rawConn{d}, nil }

// rawConn implements syscall.RawConn.
type rawConn struct{ d *descriptor }

func (c rawConn) Control(f func(fd uintptr)) error    { return c.d.use(f) }
func (c rawConn) Read(f func(fd uintptr) bool) error  { return c.d.await(&c.d.readable, f) }
func (c rawConn) Write(f func(fd uintptr) bool) error { return c.d.await(&c.d.writable, f) }
