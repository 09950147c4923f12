package listen

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
)

// Export returns duplicates of all listening descriptors for a new process, with those from socket activation listed
// separately. The caller closes them. From now on the set does not remove Unix socket files; see [Set.Reclaim].
func (s *Set) Export() (own, activated []*os.File, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, socket := range s.sockets {
		for _, l := range socket.fds {
			f, err := l.ln.File()
			if err != nil {
				for _, f := range append(own, activated...) {
					_ = f.Close() // unused duplicates; errors do not matter
				}
				return nil, nil, fmt.Errorf("handing on %s: %w", socket.Name(), err)
			}
			if l.activated {
				activated = append(activated, f)
			} else {
				own = append(own, f)
			}
		}
	}
	s.exported = true
	return own, activated, nil
}

// Reclaim makes the set the owner of its Unix socket files, once the other process that shares the sockets has exited
// or is about to.
func (s *Set) Reclaim() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exported = false
}

// Import adopts listening sockets by file descriptor and must precede the first Open. That Open claims those with
// matching addresses, and its Commit closes the rest. If activated is set, they belong to a supervisor such as systemd,
// and their Unix socket files are never removed. The error lists descriptors that are not listening sockets; the others
// are still imported.
func (s *Set) Import(fds []int, activated bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inherited == nil {
		s.inherited = make(map[string][]*listenFD)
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
		s.inherited[key] = append(s.inherited[key], &listenFD{ln: ln, inherited: true, activated: activated})
	}
	return errors.Join(errs...)
}

// BeginTakeover declares that the old process still accepts on the imported sockets. The set does not accept on them
// until [Set.StartListening], or remove their files until [Set.Reclaim].
func (s *Set) BeginTakeover() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delayed, s.takingOver, s.exported = true, true, true
}

func importListener(fd uintptr, r *reaper) (descriptor, error) {
	syscall.CloseOnExec(int(fd))
	if kind, err := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_TYPE); err == nil && kind == syscall.SOCK_DGRAM {
		return newUDPSocket(os.NewFile(fd, "listener"))
	}
	if err := syscall.SetNonblock(int(fd), true); err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	return newListener(os.NewFile(fd, "listener"), r)
}

// specOf returns the address that a descriptor is bound to. DualStack is the only option it sets.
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
	socket.fds = s.inherited[socket.key]
	socket.activated = len(socket.fds) > 0 && socket.fds[0].activated
	delete(s.inherited, socket.key)
}

// unclaim undoes claim for inherited descriptors that were never accepted on.
func (s *Set) unclaim(socket *Socket, fds []*listenFD) {
	if _, active := s.sockets[socket.key]; active {
		return
	}
	for _, l := range fds {
		if l.inherited {
			s.inherited[socket.key] = append(s.inherited[socket.key], l)
		}
	}
}

// dropInherited closes the descriptors that no address claimed.
func (s *Set) dropInherited() error {
	var errs []error
	for _, fds := range s.inherited {
		errs = append(errs, closeFDs(fds))
	}
	clear(s.inherited)
	return errors.Join(errs...)
}
