package listen

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
)

// Export returns duplicates of all listening descriptors for a successor process, those apart that were lent to this one. The caller
// closes them. From here on this set leaves the files of unix sockets alone; see [Set.Reclaim].
func (s *Set) Export() (own, lent []*os.File, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, socket := range s.sockets {
		for _, l := range socket.lanes {
			f, err := l.ln.File()
			if err != nil {
				for _, f := range append(own, lent...) {
					_ = f.Close() // duplicates nobody uses: a failure changes nothing
				}
				return nil, nil, fmt.Errorf("handing on %s: %w", socket.Name(), err)
			}
			if l.lent {
				lent = append(lent, f)
			} else {
				own = append(own, f)
			}
		}
	}
	s.handedOn = true
	return own, lent, nil
}

// Reclaim tells the set that it owns the files of its unix sockets, again or from now on: the other process that has the same sockets
// is gone, or about to go.
func (s *Set) Reclaim() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handedOn = false
}

// Import takes over listening sockets, by their descriptors. They are claimed by the first Open for the same addresses; those left over are
// closed at its Commit. It comes before the first Open. Lent ones are those of a supervisor such as systemd, which goes on to have them: the
// files of its unix sockets stay. The error names what is no listening socket; the others are taken over.
func (s *Set) Import(fds []int, lent bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inherited == nil {
		s.inherited = make(map[string][]*lane)
	}
	var errs []error
	for _, fd := range fds {
		ln, err := importListener(uintptr(fd), s.reaper)
		if err != nil {
			errs = append(errs, fmt.Errorf("inherited socket %d: %w", fd, err))
			continue
		}
		spec := specOf(ln)
		key := spec.Key()
		s.inherited[key] = append(s.inherited[key], &lane{ln: ln, inherited: true, lent: lent})
	}
	return errors.Join(errs...)
}

// Succeed says that the imported sockets are those of a process that goes on to accept: this one leaves them alone, and their files, until
// [Set.Release] and [Set.Reclaim].
func (s *Set) Succeed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held, s.succeeds, s.handedOn = true, true, true
}

func importListener(fd uintptr, r *reaper) (descriptor, error) {
	syscall.CloseOnExec(int(fd))
	if kind, err := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_TYPE); err == nil && kind == syscall.SOCK_DGRAM {
		return newPackets(os.NewFile(fd, "listener"))
	}
	if err := syscall.SetNonblock(int(fd), true); err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	return newListener(os.NewFile(fd, "listener"), r)
}

// specOf returns the address that a descriptor is bound to. Of the options only DualStack is set.
func specOf(ln descriptor) Spec {
	spec := Spec{}
	switch addr := ln.Addr().(type) {
	case *net.TCPAddr:
		ip, _ := netip.AddrFromSlice(addr.IP)
		spec.Addr = netip.AddrPortFrom(ip.WithZone(addr.Zone), uint16(addr.Port))
	case *net.UDPAddr:
		spec.Addr, spec.UDP = addr.AddrPort(), true
	case *net.UnixAddr:
		spec.Path = addr.Name
	}
	if spec.Addr.Addr().Is6() {
		only, err := getOption(ln, syscall.IPPROTO_IPV6, syscall.IPV6_V6ONLY)
		spec.Options.DualStack = err == nil && only == 0
	}
	return spec
}

// claim gives a new socket the descriptors inherited for its address, if there are any.
func (s *Set) claim(socket *Socket) {
	socket.lanes = s.inherited[socket.key]
	socket.lent = len(socket.lanes) > 0 && socket.lanes[0].lent
	delete(s.inherited, socket.key)
}

// unclaim undoes claim for those of the descriptors that were inherited and never accepted on.
func (s *Set) unclaim(socket *Socket, lanes []*lane) {
	if _, inForce := s.sockets[socket.key]; inForce {
		return
	}
	for _, l := range lanes {
		if l.inherited {
			s.inherited[socket.key] = append(s.inherited[socket.key], l)
		}
	}
}

// dropInherited closes the descriptors that no address claimed.
func (s *Set) dropInherited() error {
	var errs []error
	for _, lanes := range s.inherited {
		errs = append(errs, closeLanes(lanes))
	}
	clear(s.inherited)
	return errors.Join(errs...)
}
