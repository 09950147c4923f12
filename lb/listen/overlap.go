package listen

import (
	"errors"
	"net"
	"net/netip"
	"time"
)

// A reload or an upgrade may move a port between the wildcard and a specific address. Linux lets both be bound at once only while
// both have SO_REUSEPORT, and then prefers the specific one. So the option is set for the duration of the change, and:
//
//   - An old specific socket stays open for as long as a wildcard covers it. Closing it would reset handshakes in progress.
//   - An old wildcard socket gets no new clients for the addresses that remain. It is closed once those it has are accepted.

// covers reports whether s is a wildcard that also receives traffic sent to o.
func (s *AddressSpec) covers(o *AddressSpec) bool {
	own := s.Addr.Addr()
	other := o.Addr.Addr()
	samePort := s.UDP == o.UDP && s.Addr.Port() == o.Addr.Port()
	otherAddress := other.IsValid() && own != other
	acceptsFamily := own.Is4() == other.Is4() || (own.Is6() && s.Options.DualStack)
	return s.isWildcard() && samePort && otherAddress && acceptsFamily
}

// overlaps reports whether one of two addresses covers the other.
func (s *AddressSpec) overlaps(o *AddressSpec) bool { return s.covers(o) || o.covers(s) }

// Replaces reports whether b's socket now serves local, the address of a connection that was accepted on old before a
// reload removed that socket.
func (b *SocketBinding) Replaces(old *Socket, local net.Addr) bool {
	addr, ok := local.(interface{ AddrPort() netip.AddrPort })
	if !ok || old == nil || !old.boundSpec.Addr.IsValid() {
		return false
	}
	own := &b.Socket.boundSpec
	reached := AddressSpec{Addr: unmapAddrPort(addr.AddrPort()), UDP: old.boundSpec.UDP}
	return own.covers(&reached) || (own.Addr == reached.Addr && own.UDP == reached.UDP)
}

// resolveOverlaps handles old sockets, active or inherited, that the new configuration drops but that overlap a new
// address: one is a wildcard on the port of the other.
func (c *SocketSetChange) resolveOverlaps(specs []AddressSpec) error {
	s := c.set
	s.mu.Lock()
	defer s.mu.Unlock()
	planned := len(c.bindings)
	wanted := map[string]bool{}
	for i := range planned {
		wanted[c.bindings[i].boundSpec(specs).Key()] = true
	}
	for _, old := range s.socketsNotIn(wanted) {
		overlaps := false
		cover := -1
		for i := range planned {
			spec := c.bindings[i].boundSpec(specs)
			if !spec.overlaps(&old.boundSpec) {
				continue
			}
			overlaps = true
			c.overlappingSpecKeys[spec.Key()] = true
			if spec.covers(&old.boundSpec) {
				cover = i
			}
		}
		if !overlaps {
			continue
		}
		fds := old.fds
		if s.sockets[old.specKey] != old {
			s.claimInheritedFDs(old)
			// Move the inherited descriptors to c.newFDs; Commit restores them to old.fds.
			fds = old.fds
			c.newFDs[old] = old.fds
			old.fds = nil
		}
		if cover < 0 {
			c.replacedWildcardSockets = append(c.replacedWildcardSockets, old)
		} else {
			alias := c.bindings[cover]
			spec := *c.bindings[cover].boundSpec(specs)
			alias.Socket = old
			spec.Addr = old.boundSpec.Addr
			c.bindings = append(c.bindings, alias)
			c.specsBySocket[old] = spec
		}
		if err := s.enableReusePort(fds); err != nil {
			return &OpenError{Syscall: "setsockopt(SO_REUSEPORT)", Address: old.name, Err: err}
		}
	}
	return nil
}

// socketsNotIn returns the active and inherited sockets whose keys are not in wanted. An inherited one has no
// descriptors until claimInheritedFDs is called for it.
func (s *SocketSet) socketsNotIn(wanted map[string]bool) (list []*Socket) {
	for key, socket := range s.sockets {
		if !wanted[key] {
			list = append(list, socket)
		}
	}
	for key, fds := range s.inheritedFDs {
		if !wanted[key] && len(fds) > 0 {
			bound := specOf(fds[0].ln)
			list = append(list, &Socket{name: bound.Name(), specKey: key, addr: fds[0].ln.Addr(), boundSpec: bound})
		}
	}
	return list
}

// enableReusePort temporarily sets SO_REUSEPORT on the descriptors that lack it, so that a wildcard and a specific
// address can share a port. closeReplacedWildcards clears it again.
func (s *SocketSet) enableReusePort(fds []*listenFD) error {
	for _, l := range fds {
		on, err := reusesPort(l.ln)
		if err == nil && !on {
			s.tempReusePortSockets = append(s.tempReusePortSockets, l.ln)
			err = setReusePort(l.ln, true)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// closeReplacedWildcards closes the replaced wildcard sockets and clears the temporary SO_REUSEPORT. It does nothing before the
// new sockets listen, since listen(2) checks for conflicts again. The caller holds s.mu.
func (s *SocketSet) closeReplacedWildcards() error {
	if s.listenDelayed || s.socketChangePending || s.closed {
		return nil
	}
	for _, ln := range s.tempReusePortSockets {
		_ = setReusePort(ln, false) // fails only if the socket has been closed
	}
	s.tempReusePortSockets = nil
	var errs []error
	ports := map[uint16]bool{}
	for socket := range s.retiringSockets {
		if !socket.boundSpec.UDP {
			ports[socket.boundSpec.Addr.Port()] = true
		}
	}
	handshakes := len(ports) > 0 && hasSynRecvConns(ports)
	again := false
	for socket, since := range s.retiringSockets {
		if since.IsZero() {
			since = time.Now()
			s.retiringSockets[socket] = since
		}
		// Keep the old socket open for a while: UDP responses are still sent through it, and TCP handshakes may be in
		// progress.
		if time.Since(since) < maxHandshakeWait && (socket.boundSpec.UDP || handshakes) {
			again = true
			if !s.acceptStopped {
				s.startAccepting(socket)
			}
			continue
		}
		for _, l := range socket.fds {
			errs = append(errs, l.drainQueue(socket, s.dispatchConn, s.reportError))
		}
		delete(s.retiringSockets, socket)
		delete(s.sockets, socket.specKey)
		errs = append(errs, s.closeSocket(socket))
	}
	if again {
		time.AfterFunc(queueOverflowGracePeriod, func() {
			defer s.config.Tasks.Recover("listener replacement")
			s.mu.Lock()
			defer s.mu.Unlock()
			if err := s.closeReplacedWildcards(); err != nil {
				s.reportError(err)
			}
		})
	}
	return errors.Join(errs...)
}
