package listen

import (
	"errors"
	"net"
	"slices"
	"time"
)

// SocketSetChange is a pending transition from the active sockets to those of a new configuration. New sockets are
// already bound but do not accept before Commit. A SocketSetChange is not safe for concurrent use.
type SocketSetChange struct {
	set                     *SocketSet
	bindings                []SocketBinding
	specsBySocket           map[*Socket]AddressSpec // new options of each socket
	newFDs                  map[*Socket][]*listenFD // descriptors opened by this change, not accepting yet
	overlappingSpecKeys     map[string]bool         // keys of new addresses that share a port with an old socket, one of the two being a wildcard
	replacedWildcardSockets []*Socket               // old wildcard sockets to close, because specific addresses replace them
	finished                bool
}

// Bindings returns the specs that each socket serves. The generation keeps the result and must not modify it.
func (c *SocketSetChange) Bindings() []SocketBinding { return c.bindings }

// openAll opens the missing sockets and returns the errors of all addresses. It may be retried.
func (c *SocketSetChange) openAll(specs []AddressSpec) error {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	if c.set.closed {
		return net.ErrClosed
	}
	var errs []error
	for i := range c.bindings {
		b := &c.bindings[i]
		if b.Socket != nil {
			continue // an earlier call of openAll opened this socket
		}
		if err := c.open(b, b.boundSpec(specs)); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (c *SocketSetChange) open(b *SocketBinding, spec *AddressSpec) error {
	socket, exists := c.set.sockets[spec.Key()]
	if !exists {
		socket = &Socket{name: spec.Name(), specKey: spec.Key(), unixPath: spec.UnixPath}
		c.set.claimInheritedFDs(socket)
	}
	bind := *spec
	bind.Options.ReusePort = spec.Options.ReusePort || c.overlappingSpecKeys[spec.Key()]
	fds, err := socket.openFDs(&bind, c.set.fdCount(spec), c.set.open)
	if err != nil && spec.BindFailureIsNonFatal {
		socket.setUnbound(spec, err)
		b.Socket = socket
		c.specsBySocket[socket] = *spec
		return nil
	}
	if err != nil {
		c.set.unclaimInheritedFDs(socket, socket.fds)
		return err
	}
	if bind.Options.ReusePort && !spec.Options.ReusePort {
		for _, l := range fds {
			c.set.tempReusePortSockets = append(c.set.tempReusePortSockets, l.ln)
		}
	}
	if !exists {
		fds = append(socket.fds, fds...) // inherited descriptors come first
		socket.fds = nil                 // the descriptors stay in c.newFDs until Commit assigns them to the socket
		socket.addr = fds[0].ln.Addr()
		socket.boundSpec = specOf(fds[0].ln)
	}
	b.Socket = socket
	c.specsBySocket[socket] = *spec
	c.newFDs[socket] = fds
	return nil
}

// QueueConnections makes the new sockets listen without accepting, unless [SocketSet.DelayListen] applies to them. Call it before the
// new generation is active, so that no port refuses a client once another port serves that generation. Commit must follow.
func (c *SocketSetChange) QueueConnections() {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	for socket, spec := range c.specsBySocket {
		if !c.set.isListenDelayedFor(&spec) {
			queueConnections(c.newFDs[socket], &spec)
		}
	}
}

// Commit applies the change: new sockets listen and accept (but see [SocketSet.DelayListen]), changed options are set,
// and removed sockets are closed. Call it after the new generation is active, since connections may arrive at once. It
// returns an error if a socket cannot listen or be closed; the change is applied regardless.
func (c *SocketSetChange) Commit() error {
	s := c.set
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.finished {
		return nil
	}
	if s.closed {
		return errors.Join(net.ErrClosed, c.discard())
	}
	c.finished = true
	s.socketChangePending = false
	var errs []error
	for _, b := range c.bindings {
		socket := b.Socket
		s.sockets[socket.specKey] = socket
		socket.fds = append(socket.fds, c.newFDs[socket]...)
		spec := c.specsBySocket[socket]
		if s.isListenDelayedFor(&spec) {
			s.socketsAwaitingListen[socket] = spec
		} else {
			errs = append(errs, s.activateSocket(socket, &spec))
		}
	}
	s.retiringSockets = make(map[*Socket]time.Time)
	for _, socket := range c.replacedWildcardSockets {
		s.sockets[socket.specKey] = socket
		s.retiringSockets[socket] = time.Time{}
		socket.fds = append(socket.fds, c.newFDs[socket]...)
		delete(s.socketsAwaitingListen, socket)
	}
	errs = append(errs, s.closeUnusedInheritedFDs())
	for key, socket := range s.sockets {
		_, retiring := s.retiringSockets[socket]
		if _, wanted := c.specsBySocket[socket]; !wanted && !retiring {
			delete(s.sockets, key)
			errs = append(errs, s.closeSocket(socket))
		}
	}
	errs = append(errs, s.closeReplacedWildcards())
	s.dispatchConnsAwaitingData() // dispatch the connections still waiting for their first bytes, since their listening socket may now be closed
	return errors.Join(errs...)
}

// Abort closes what the change opened and leaves the active sockets as they were. It does nothing after Commit, so it
// can be deferred.
func (c *SocketSetChange) Abort() error {
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	if c.finished {
		return nil
	}
	return c.discard()
}

// discard closes what the change opened and returns inherited descriptors to the unclaimed set.
func (c *SocketSetChange) discard() error {
	c.finished = true
	c.set.socketChangePending = false
	var errs []error
	for socket, fds := range c.newFDs {
		c.set.unclaimInheritedFDs(socket, fds)
		fresh := slices.DeleteFunc(fds, func(l *listenFD) bool { return l.inherited })
		if len(fresh) > 0 {
			errs = append(errs, removeFile(socket.unixPath, c.set.config.RemoveSocketFile), closeFDs(fresh))
		}
	}
	return errors.Join(append(errs, c.set.closeReplacedWildcards())...)
}
