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

// covers reports whether s is a wildcard that also receives what is sent to o.
func (s *Spec) covers(o *Spec) bool {
	own, other := s.Addr.Addr(), o.Addr.Addr()
	return s.wildcard() && s.UDP == o.UDP && s.Addr.Port() == o.Addr.Port() && own != other && other.IsValid() &&
		(own.Is4() == other.Is4() || own.Is6() && s.Options.DualStack)
}

// overlaps reports whether one of two addresses covers the other.
func (s *Spec) overlaps(o *Spec) bool { return s.covers(o) || o.covers(s) }

// Replaces reports whether the binding's socket serves the local address of a connection that came by another socket, one that a
// reload has removed.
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
		wanted[c.bindings[i].own(specs).Key()] = true
	}
	for _, old := range s.unwanted(wanted) {
		overlaps, cover := false, -1
		for i := range planned {
			spec := c.bindings[i].own(specs)
			if !spec.overlaps(&old.bound) {
				continue
			}
			if overlaps, c.sharing[spec.Key()] = true, true; spec.covers(&old.bound) {
				cover = i
			}
		}
		if !overlaps {
			continue
		}
		lanes := old.lanes
		if s.sockets[old.key] != old {
			s.claim(old)
			lanes, c.lanes[old], old.lanes = old.lanes, old.lanes, nil // until Commit
		}
		if cover < 0 {
			c.retiring = append(c.retiring, old)
		} else {
			alias, spec := c.bindings[cover], *c.bindings[cover].own(specs)
			alias.Socket, spec.Addr = old, old.bound.Addr
			c.bindings, c.specs[old] = append(c.bindings, alias), spec
		}
		if err := s.share(lanes); err != nil {
			return &OpenError{Call: "setsockopt(SO_REUSEPORT)", Name: old.name, Err: err}
		}
	}
	return nil
}

// unwanted returns the sockets whose keys are not wanted. Inherited ones are returned unclaimed, without lanes.
func (s *Set) unwanted(wanted map[string]bool) (list []*Socket) {
	for key, socket := range s.sockets {
		if !wanted[key] {
			list = append(list, socket)
		}
	}
	for key, lanes := range s.inherited {
		if !wanted[key] && len(lanes) > 0 {
			bound := specOf(lanes[0].ln)
			list = append(list, &Socket{name: bound.Name(), key: key, addr: lanes[0].ln.Addr(), bound: bound})
		}
	}
	return list
}

// share sets SO_REUSEPORT on the lanes that lack it, until endOverlaps.
func (s *Set) share(lanes []*lane) error {
	for _, l := range lanes {
		on, err := reusesPort(l.ln)
		if err == nil && !on {
			s.shared = append(s.shared, l.ln)
			err = setReusePort(l.ln, true)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// endOverlaps closes the wildcard sockets that have been replaced and takes SO_REUSEPORT back. It does nothing before the new
// sockets listen, since listen(2) checks for conflicts once more. s.mu is held.
func (s *Set) endOverlaps() error {
	if s.held || s.pending || s.closed {
		return nil
	}
	for _, ln := range s.shared {
		_ = setReusePort(ln, false) // fails only if it has been closed
	}
	s.shared = nil
	var errs []error
	ports := map[uint16]bool{}
	for socket := range s.retiring {
		if !socket.bound.UDP {
			ports[socket.bound.Addr.Port()] = true
		}
	}
	handshakes, again := len(ports) > 0 && answering(ports), false
	for socket, since := range s.retiring {
		if since.IsZero() {
			since = time.Now()
			s.retiring[socket] = since
		}
		// UDP responses that are still due leave by the old socket.
		if time.Since(since) < settleMost && (socket.bound.UDP || handshakes) {
			if again = true; !s.stopped {
				s.run(socket)
			}
			continue
		}
		for _, l := range socket.lanes {
			errs = append(errs, l.empty(socket, s.handle, s.report))
		}
		delete(s.retiring, socket)
		delete(s.sockets, socket.key)
		errs = append(errs, s.end(socket))
	}
	if again {
		time.AfterFunc(settleBusy, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if err := s.endOverlaps(); err != nil {
				s.report(err)
			}
		})
	}
	return errors.Join(errs...)
}
