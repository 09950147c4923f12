package listen

import (
	"errors"
	"net"
	"slices"
	"time"
)

// Change is a step from the sockets in force to those of a new configuration. What was new is already open and bound, but nothing
// is accepted on it before Commit. A Change is for one goroutine.
type Change struct {
	set      *Set
	bindings []Binding
	specs    map[*Socket]Spec    // wanted options of each socket
	lanes    map[*Socket][]*lane // descriptors opened by this change, not accepting yet
	sharing  map[string]bool     // keys of the specs that overlap an old socket, see overlap.go
	retiring []*Socket           // old wildcards that specific addresses replace
	done     bool
}

// Bindings tells, for each socket, which of the specs it serves. The result is to be kept by the generation and not altered.
func (c *Change) Bindings() []Binding { return c.bindings }

// openAll opens what is missing and returns the failures of all addresses; it may be called again after a failure.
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
			continue // had at an earlier try
		}
		if err := c.open(b, b.own(specs)); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (c *Change) open(b *Binding, spec *Spec) error {
	socket, kept := c.set.sockets[spec.Key()]
	if !kept {
		socket = &Socket{name: spec.Name(), key: spec.Key(), path: spec.Path}
		c.set.claim(socket)
	}
	bind := *spec
	bind.Options.ReusePort = spec.Options.ReusePort || c.sharing[spec.Key()]
	lanes, err := socket.openLanes(&bind, c.set.lanesFor(spec), c.set.open)
	if err != nil {
		c.set.unclaim(socket, socket.lanes)
		return err
	}
	if bind.Options.ReusePort && !spec.Options.ReusePort {
		for _, l := range lanes {
			c.set.shared = append(c.set.shared, l.ln)
		}
	}
	if !kept {
		lanes = append(socket.lanes, lanes...) // inherited ones first
		socket.lanes = nil                     // until Commit
		socket.addr, socket.bound = lanes[0].ln.Addr(), specOf(lanes[0].ln)
	}
	b.Socket = socket
	c.specs[socket] = *spec
	c.lanes[socket] = lanes
	return nil
}

// Commit puts the change in force: new sockets listen and accept (but see [Set.Hold]), options that changed are set, and sockets that
// are no longer wanted are closed. Call it when the new generation is in place, as connections may arrive at once. An error tells a socket that cannot listen, or that could not be closed; the change is in force all the same.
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
		socket.lanes = append(socket.lanes, c.lanes[socket]...)
		spec := c.specs[socket]
		if s.held && (s.succeeds || !spec.Early) {
			s.waiting[socket] = spec
		} else {
			errs = append(errs, s.serve(socket, &spec))
		}
	}
	s.retiring = make(map[*Socket]time.Time)
	for _, socket := range c.retiring {
		s.sockets[socket.key], s.retiring[socket] = socket, time.Time{}
		socket.lanes = append(socket.lanes, c.lanes[socket]...)
		delete(s.waiting, socket)
	}
	errs = append(errs, s.dropInherited())
	for key, socket := range s.sockets {
		_, retiring := s.retiring[socket]
		if _, wanted := c.specs[socket]; !wanted && !retiring {
			delete(s.sockets, key)
			errs = append(errs, s.end(socket))
		}
	}
	errs = append(errs, s.endOverlaps())
	s.flush() // what came by a socket that is closed now must be told so
	return errors.Join(errs...)
}

// Abort drops the change: what it opened is closed and the sockets in force stay as they were. After Commit it does nothing,
// so it can be deferred.
func (c *Change) Abort() error {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	if c.done {
		return nil
	}
	return c.discard()
}

// discard closes what the change opened. Inherited descriptors go back to where they were claimed.
func (c *Change) discard() error {
	c.done, c.set.pending = true, false
	var errs []error
	for socket, lanes := range c.lanes {
		c.set.unclaim(socket, lanes)
		fresh := slices.DeleteFunc(lanes, func(l *lane) bool { return l.inherited })
		if len(fresh) > 0 {
			errs = append(errs, closeLanes(fresh), removeFile(socket.path, c.set.config.Remove))
		}
	}
	return errors.Join(append(errs, c.set.endOverlaps())...)
}
