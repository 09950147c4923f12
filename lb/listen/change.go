package listen

import (
	"errors"
	"net"
	"slices"
	"time"
)

// Change is a pending transition from the active sockets to those of a new configuration. New sockets are already bound
// but do not accept before Commit. A Change is not safe for concurrent use.
type Change struct {
	set         *Set
	bindings    []Binding
	specs       map[*Socket]Spec        // new options of each socket
	fds         map[*Socket][]*listenFD // descriptors opened by this change, not accepting yet
	overlapping map[string]bool         // keys of the specs that overlap an old socket, see overlap.go
	retiring    []*Socket               // old wildcards that specific addresses replace
	done        bool
}

// Bindings returns the specs that each socket serves. The generation keeps the result and must not modify it.
func (c *Change) Bindings() []Binding { return c.bindings }

// openAll opens the missing sockets and returns the errors of all addresses. It may be retried.
func (c *Change) openAll(specs []Spec) error {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	if c.set.closed {
		return net.ErrClosed
	}
	var errs []error
	for i := range c.bindings {
		b := &c.bindings[i]
		if b.Socket != nil {
			continue // opened by an earlier try
		}
		if err := c.open(b, b.boundSpec(specs)); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (c *Change) open(b *Binding, spec *Spec) error {
	socket, exists := c.set.sockets[spec.Key()]
	if !exists {
		socket = &Socket{name: spec.Name(), key: spec.Key(), path: spec.Path}
		c.set.claim(socket)
	}
	bind := *spec
	bind.Options.ReusePort = spec.Options.ReusePort || c.overlapping[spec.Key()]
	fds, err := socket.openFDs(&bind, c.set.fdCount(spec), c.set.open)
	if err != nil {
		c.set.unclaim(socket, socket.fds)
		return err
	}
	if bind.Options.ReusePort && !spec.Options.ReusePort {
		for _, l := range fds {
			c.set.tempReusePort = append(c.set.tempReusePort, l.ln)
		}
	}
	if !exists {
		fds = append(socket.fds, fds...) // inherited ones first
		socket.fds = nil                 // until Commit
		socket.addr, socket.bound = fds[0].ln.Addr(), specOf(fds[0].ln)
	}
	b.Socket = socket
	c.specs[socket] = *spec
	c.fds[socket] = fds
	return nil
}

// Commit applies the change: new sockets listen and accept (but see [Set.DelayListen]), changed options are set, and
// removed sockets are closed. Call it after the new generation is active, since connections may arrive at once. It
// returns an error if a socket cannot listen or be closed; the change is applied regardless.
func (c *Change) Commit() error {
	s := c.set
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.done {
		return nil
	}
	if s.closed {
		return errors.Join(net.ErrClosed, c.discard())
	}
	c.done, s.pending = true, false
	var errs []error
	for _, b := range c.bindings {
		socket := b.Socket
		s.sockets[socket.key] = socket
		socket.fds = append(socket.fds, c.fds[socket]...)
		spec := c.specs[socket]
		if s.delayed && (s.takingOver || !spec.Early) {
			s.waiting[socket] = spec
		} else {
			errs = append(errs, s.serve(socket, &spec))
		}
	}
	s.retiring = make(map[*Socket]time.Time)
	for _, socket := range c.retiring {
		s.sockets[socket.key], s.retiring[socket] = socket, time.Time{}
		socket.fds = append(socket.fds, c.fds[socket]...)
		delete(s.waiting, socket)
	}
	errs = append(errs, s.dropInherited())
	for key, socket := range s.sockets {
		_, retiring := s.retiring[socket]
		if _, wanted := c.specs[socket]; !wanted && !retiring {
			delete(s.sockets, key)
			errs = append(errs, s.closeSocket(socket))
		}
	}
	errs = append(errs, s.endOverlaps())
	s.flush() // dispatch deferred connections, whose socket may now be closed
	return errors.Join(errs...)
}

// Abort closes what the change opened and leaves the active sockets as they were. It does nothing after Commit, so it
// can be deferred.
func (c *Change) Abort() error {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	if c.done {
		return nil
	}
	return c.discard()
}

// discard closes what the change opened and returns inherited descriptors to the unclaimed set.
func (c *Change) discard() error {
	c.done, c.set.pending = true, false
	var errs []error
	for socket, fds := range c.fds {
		c.set.unclaim(socket, fds)
		fresh := slices.DeleteFunc(fds, func(l *listenFD) bool { return l.inherited })
		if len(fresh) > 0 {
			errs = append(errs, closeFDs(fresh), removeFile(socket.path, c.set.config.Remove))
		}
	}
	return errors.Join(append(errs, c.set.endOverlaps())...)
}
