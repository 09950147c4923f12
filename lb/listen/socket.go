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

	"github.com/weir-lb/weir/internal/task"
)

// Socket is one listen address; with reuseport it has several descriptors. It survives reloads as long as its address
// stays configured. It is safe for concurrent use.
type Socket struct {
	name                string
	specKey             string      // the address's AddressSpec.Key, which identifies the socket in the SocketSet
	unixPath            string      // file name of a Unix socket; empty otherwise
	addr                net.Addr    // actual bound address
	boundSpec           AddressSpec // the bound address as an AddressSpec; see specOf
	fds                 []*listenFD // guarded by SocketSet.mu
	dispatchWithoutData atomic.Bool
	socketActivated     bool // the supervisor (such as systemd) owns the socket's file

	// These fields are guarded by SocketSet.mu.
	spec        AddressSpec // the address and options that were last applied to the socket
	bindErr     error       // why binding failed, for an address with AddressSpec.Optional
	rebindTimer *time.Timer
}

// boundSocket is a bound socket: a *listener, a *udpSocket or a *simulatedListener.
type boundSocket interface {
	syscall.Conn
	Addr() net.Addr
	File() (*os.File, error)
	Close() error
	// listen applies the options of spec and starts to queue connections; see configureAndListen.
	listen(spec *AddressSpec, report func(error)) error
}

// listenFD is one listening descriptor with its accept goroutine.
type listenFD struct {
	ln              boundSocket
	inherited       bool          // created by another process
	socketActivated bool          // from socket activation; see [SocketSet.ImportFDs]
	stopAccept      chan struct{} // closed to stop accepting
	acceptLoopDone  chan struct{} // closed when the accept goroutine exits; nil if none runs
}

// Name returns the address as nginx prints it, for example "0.0.0.0:80".
func (s *Socket) Name() string { return s.name }

// Key returns the socket's [AddressSpec.Key].
func (s *Socket) Key() string { return s.specKey }

// Addr returns the actual bound address, including the port chosen for port 0.
func (s *Socket) Addr() net.Addr { return s.addr }

// openFDs opens descriptors until the socket has n, and returns the new ones. On error the socket is unchanged.
func (s *Socket) openFDs(spec *AddressSpec, n int, open func(*AddressSpec) (boundSocket, error)) ([]*listenFD, error) {
	var opened []*listenFD
	if len(s.fds) > 0 && len(s.fds) < n {
		if err := setReusePort(s.fds[0].ln, true); err != nil {
			return nil, &OpenError{Syscall: "setsockopt(SO_REUSEPORT)", Address: spec.Name(), Err: err}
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
			bound.Addr = found.AddrPort() // bind further descriptors to the ephemeral port that the first one got
		}
	}
	return opened, nil
}

// run starts the accept goroutine.
func (l *listenFD) run(tasks *task.Supervisor, accept func(stop <-chan struct{})) {
	l.stopAccept = make(chan struct{})
	l.acceptLoopDone = make(chan struct{})
	go func() {
		defer close(l.acceptLoopDone)
		tasks.Loop(l.stopAccept, "accept loop", func() { accept(l.stopAccept) })
	}()
}

// stopAccepting stops the accept goroutine and waits for it. The descriptor stays open and the kernel keeps queueing
// connections.
func (l *listenFD) stopAccepting() error {
	if l.acceptLoopDone == nil {
		return nil
	}
	close(l.stopAccept)
	var err error
	if d, ok := l.ln.(interface{ SetDeadline(time.Time) error }); ok {
		err = d.SetDeadline(time.Unix(1, 0))
		<-l.acceptLoopDone
		err = errors.Join(err, d.SetDeadline(time.Time{}))
	}
	l.acceptLoopDone = nil
	return err
}

// close stops accepting and closes the descriptor. Connections still in the kernel's queue are reset.
func (l *listenFD) close() error {
	if l.acceptLoopDone != nil {
		close(l.stopAccept)
	}
	err := l.ln.Close()
	if l.acceptLoopDone != nil {
		<-l.acceptLoopDone
		l.acceptLoopDone = nil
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

// removeFile removes a Unix socket file. It does nothing if path is empty. Call it before the socket is closed: afterwards,
// another process may replace the file as stale, and would lose its own.
func removeFile(path string, remove func(string) error) error {
	if path == "" {
		return nil
	}
	if err := remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("unlink() failed: %w", err)
	}
	return nil
}
