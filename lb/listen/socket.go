package listen

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// Socket is one listen address; with reuseport it has several descriptors. It survives reloads as long as its address
// stays configured. It is safe for concurrent use.
type Socket struct {
	name      string
	key       string      // see Spec.Key
	path      string      // Unix sockets only
	addr      net.Addr    // actual bound address
	bound     Spec        // addr as a Spec; see specOf
	fds       []*listenFD // guarded by the set's mutex
	noDefer   atomic.Bool
	activated bool // from socket activation: the supervisor owns its file
}

// descriptor is a bound socket: a *listener or a *udpSocket.
type descriptor interface {
	syscall.Conn
	Addr() net.Addr
	File() (*os.File, error)
	Close() error
}

// listenFD is one listening descriptor with its accept goroutine.
type listenFD struct {
	ln        descriptor
	inherited bool          // created by another process
	activated bool          // from socket activation; see [Set.Import]
	stop      chan struct{} // closed to stop accepting
	stopped   chan struct{} // closed when the accept goroutine exits; nil if none runs
}

// Name returns the address as nginx prints it, for example "0.0.0.0:80".
func (s *Socket) Name() string { return s.name }

// Key returns the socket's [Spec.Key].
func (s *Socket) Key() string { return s.key }

// Addr returns the actual bound address, including the port chosen for port 0.
func (s *Socket) Addr() net.Addr { return s.addr }

// openFDs opens descriptors until the socket has n, and returns the new ones. On error the socket is unchanged.
func (s *Socket) openFDs(spec *Spec, n int, open func(*Spec) (descriptor, error)) ([]*listenFD, error) {
	var opened []*listenFD
	if len(s.fds) > 0 && len(s.fds) < n {
		if err := setReusePort(s.fds[0].ln, true); err != nil {
			return nil, &OpenError{Call: "setsockopt(SO_REUSEPORT)", Name: spec.Name(), Err: err}
		}
	}
	bound := *spec
	for len(s.fds)+len(opened) < n {
		ln, err := open(&bound)
		if err != nil {
			return nil, errors.Join(err, closeFDs(opened))
		}
		opened = append(opened, &listenFD{ln: ln})
		if found, ok := ln.Addr().(interface{ AddrPort() netip.AddrPort }); ok && bound.Addr.Port() == 0 {
			bound.Addr = found.AddrPort() // further descriptors must share the port chosen for port 0
		}
	}
	return opened, nil
}

// run starts the accept goroutine.
func (l *listenFD) run(a *acceptor) {
	l.stop, l.stopped = make(chan struct{}), make(chan struct{})
	go func() {
		defer close(l.stopped)
		a.run(l.stop)
	}()
}

// stopAccepting stops the accept goroutine and waits for it. The descriptor stays open and the kernel keeps queueing
// connections.
func (l *listenFD) stopAccepting() error {
	if l.stopped == nil {
		return nil
	}
	close(l.stop)
	var err error
	if d, ok := l.ln.(interface{ SetDeadline(time.Time) error }); ok {
		err = d.SetDeadline(time.Unix(1, 0))
		<-l.stopped
		err = errors.Join(err, d.SetDeadline(time.Time{}))
	}
	l.stopped = nil
	return err
}

// close stops accepting and closes the descriptor. Connections still in the kernel's queue are reset.
func (l *listenFD) close() error {
	if l.stopped != nil {
		close(l.stop)
	}
	err := l.ln.Close()
	if l.stopped != nil {
		<-l.stopped
		l.stopped = nil
	}
	return err
}

func closeFDs(fds []*listenFD) error {
	var errs []error
	for _, l := range fds {
		errs = append(errs, l.close())
	}
	return errors.Join(errs...)
}

// removeFile removes a Unix socket file. It does nothing if path is empty.
func removeFile(path string, remove func(string) error) error {
	if path == "" {
		return nil
	}
	if err := remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("unlink() failed: %w", err)
	}
	return nil
}
