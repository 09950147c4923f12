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
func (s *Spec) covers(o *Spec) bool {
	own, other := s.Addr.Addr(), o.Addr.Addr()
	return s.wildcard() && s.UDP == o.UDP && s.Addr.Port() == o.Addr.Port() && own != other && other.IsValid() &&
		(own.Is4() == other.Is4() || own.Is6() && s.Options.DualStack)
}

// overlaps reports whether one of two addresses covers the other.
func (s *Spec) overlaps(o *Spec) bool { return s.covers(o) || o.covers(s) }

// Replaces reports whether the binding's socket serves the local address of a connection accepted on old, a socket that
// a reload has removed.
func (b *Binding) Replaces(old *Socket, local net.Addr) bool {
	addr, ok := local.(interface{ AddrPort() netip.AddrPort })
	if !ok || old == nil || !old.bound.Addr.IsValid() {
		return false
	}
	own, reached := &b.Socket.bound, Spec{Addr: unmapped(addr.AddrPort()), UDP: old.bound.UDP}
	return own.covers(&reached) || own.Addr == reached.Addr && own.UDP == reached.UDP
}

// resolveOverlaps prepares the sockets, in use or inherited, that are no longer wanted but overlap a wanted address.
func (c *Change) resolveOverlaps(specs []Spec) error {
	s := c.set
	s.mu.Lock()
	defer s.mu.Unlock()
	planned, wanted := len(c.bindings), map[string]bool{}
	for i := range planned {
		wanted[c.bindings[i].boundSpec(specs).Key()] = true
	}
	for _, old := range s.unwanted(wanted) {
		overlaps, cover := false, -1
		for i := range planned {
			spec := c.bindings[i].boundSpec(specs)
			if !spec.overlaps(&old.bound) {
				continue
			}
			if overlaps, c.overlapping[spec.Key()] = true, true; spec.covers(&old.bound) {
				cover = i
			}
		}
		if !overlaps {
			continue
		}
		fds := old.fds
		if s.sockets[old.key] != old {
			s.claim(old)
			fds, c.fds[old], old.fds = old.fds, old.fds, nil // until Commit
		}
		if cover < 0 {
			c.retiring = append(c.retiring, old)
		} else {
			alias, spec := c.bindings[cover], *c.bindings[cover].boundSpec(specs)
			alias.Socket, spec.Addr = old, old.bound.Addr
			c.bindings, c.specs[old] = append(c.bindings, alias), spec
		}
		if err := s.enableReusePort(fds); err != nil {
			return &OpenError{Call: "setsockopt(SO_REUSEPORT)", Name: old.name, Err: err}
		}
	}
	return nil
}

// unwanted returns the sockets whose keys are not in wanted. Inherited ones are returned unclaimed, without
// descriptors.
func (s *Set) unwanted(wanted map[string]bool) (list []*Socket) {
	for key, socket := range s.sockets {
		if !wanted[key] {
			list = append(list, socket)
		}
	}
	for key, fds := range s.inherited {
		if !wanted[key] && len(fds) > 0 {
			bound := specOf(fds[0].ln)
			list = append(list, &Socket{name: bound.Name(), key: key, addr: fds[0].ln.Addr(), bound: bound})
		}
	}
	return list
}

// enableReusePort sets SO_REUSEPORT on the descriptors that lack it, until endOverlaps.
func (s *Set) enableReusePort(fds []*listenFD) error {
	for _, l := range fds {
		on, err := reusesPort(l.ln)
		if err == nil && !on {
			s.tempReusePort = append(s.tempReusePort, l.ln)
			err = setReusePort(l.ln, true)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// endOverlaps closes the replaced wildcard sockets and clears the temporary SO_REUSEPORT. It does nothing before the
// new sockets listen, since listen(2) checks for conflicts again. The caller holds s.mu.
func (s *Set) endOverlaps() error {
	if s.delayed || s.pending || s.closed {
		return nil
	}
	for _, ln := range s.tempReusePort {
		_ = setReusePort(ln, false) // fails only if it has been closed
	}
	s.tempReusePort = nil
	var errs []error
	ports := map[uint16]bool{}
	for socket := range s.retiring {
		if !socket.bound.UDP {
			ports[socket.bound.Addr.Port()] = true
		}
	}
	handshakes, again := len(ports) > 0 && hasHalfOpen(ports), false
	for socket, since := range s.retiring {
		if since.IsZero() {
			since = time.Now()
			s.retiring[socket] = since
		}
		// Outstanding UDP responses are sent through the old socket.
		if time.Since(since) < maxSettleTime && (socket.bound.UDP || handshakes) {
			if again = true; !s.stopped {
				s.startAccepting(socket)
			}
			continue
		}
		for _, l := range socket.fds {
			errs = append(errs, l.drainQueue(socket, s.handle, s.report))
		}
		delete(s.retiring, socket)
		delete(s.sockets, socket.key)
		errs = append(errs, s.closeSocket(socket))
	}
	if again {
		time.AfterFunc(settleDelayBusy, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if err := s.endOverlaps(); err != nil {
				s.report(err)
			}
		})
	}
	return errors.Join(errs...)
}
