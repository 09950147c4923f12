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

// Socket is one address being listened on. With reuseport it stands for several descriptors. It lives as long as its address
// stays configured, over any number of reloads; its methods are safe for use by many goroutines.
type Socket struct {
	name   string
	key    string   // see Spec
	path   string   // of a unix socket
	addr   net.Addr // really bound
	bound  Spec     // the same as a Spec, see specOf
	lanes  []*lane  // guarded by the set's mutex
	prompt atomic.Bool
	lent   bool // its file is another's
}

// descriptor is a bound socket: a *listener, or *packets.
type descriptor interface {
	syscall.Conn
	Addr() net.Addr
	File() (*os.File, error)
	Close() error
}

// lane is one listening descriptor with its accepting goroutine.
type lane struct {
	ln        descriptor
	inherited bool          // made by another process, not by this one
	lent      bool          // by one that keeps it; see [Set.Import]
	stop      chan struct{} // closed when accepting shall end
	stopped   chan struct{} // closed when the accepting goroutine is gone; nil while there is none
}

// Name returns the address as nginx prints it, for example "0.0.0.0:80".
func (s *Socket) Name() string { return s.name }

// Key returns that of its [Spec].
func (s *Socket) Key() string { return s.key }

// Addr returns the address really bound, which tells the port when port 0 was asked for.
func (s *Socket) Addr() net.Addr { return s.addr }

// openLanes brings a socket to n descriptors and returns those it opened. On failure it leaves the socket as it was.
func (s *Socket) openLanes(spec *Spec, n int, open func(*Spec) (descriptor, error)) ([]*lane, error) {
	var opened []*lane
	if len(s.lanes) > 0 && len(s.lanes) < n {
		if err := setReusePort(s.lanes[0].ln, true); err != nil {
			return nil, &OpenError{Call: "setsockopt(SO_REUSEPORT)", Name: spec.Name(), Err: err}
		}
	}
	bound := *spec
	for len(s.lanes)+len(opened) < n {
		ln, err := open(&bound)
		if err != nil {
			return nil, errors.Join(err, closeLanes(opened))
		}
		opened = append(opened, &lane{ln: ln})
		if found, ok := ln.Addr().(interface{ AddrPort() netip.AddrPort }); ok && bound.Addr.Port() == 0 {
			bound.Addr = found.AddrPort() // further descriptors of a socket on "any port" must share the port found
		}
	}
	return opened, nil
}

// run starts the accepting goroutine of a lane.
func (l *lane) run(a *acceptor) {
	l.stop, l.stopped = make(chan struct{}), make(chan struct{})
	go func() {
		defer close(l.stopped)
		a.run(l.stop)
	}()
}

// halt ends accepting and waits for the goroutine to be gone. The descriptor stays open and the kernel goes on queueing.
func (l *lane) halt() error {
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

// close ends accepting and closes the descriptor. Connections still in the kernel's queue are reset.
func (l *lane) close() error {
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

func closeLanes(lanes []*lane) error {
	var errs []error
	for _, l := range lanes {
		errs = append(errs, l.close())
	}
	return errors.Join(errs...)
}

// removeFile removes the file of a unix socket; an empty path, that of any other socket, is nothing to remove.
func removeFile(path string, remove func(string) error) error {
	if path == "" {
		return nil
	}
	if err := remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("unlink() failed: %w", err)
	}
	return nil
}
