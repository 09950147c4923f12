package listen

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
)

// ExportFDs returns duplicates of all listening descriptors for a new process, with those from socket activation listed
// separately. The caller closes them. From now on the set does not remove Unix socket files; see
// [SocketSet.TakeOwnershipOfSocketFiles].
func (s *SocketSet) ExportFDs() (own, activated []*os.File, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, socket := range s.sockets {
		for _, l := range socket.fds {
			f, err := l.ln.File()
			if err != nil {
				for _, f := range append(own, activated...) {
					_ = f.Close() // unused duplicates; errors do not matter
				}
				return nil, nil, fmt.Errorf("pass listening socket %s to the new process: %w", socket.Name(), err)
			}
			if l.socketActivated {
				activated = append(activated, f)
			} else {
				own = append(own, f)
			}
		}
	}
	s.sharedWithOtherProcess = true
	return own, activated, nil
}

// TakeOwnershipOfSocketFiles makes the set the owner of its Unix socket files. Call it during an upgrade, once the old or new
// process that shares the sockets has exited or is about to.
func (s *SocketSet) TakeOwnershipOfSocketFiles() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sharedWithOtherProcess = false
}

// ImportFDs adopts listening sockets by file descriptor and must precede the first Open. That Open claims those with
// matching addresses, and its Commit closes the rest. If activated is set, they belong to a supervisor such as systemd,
// and their Unix socket files are never removed. The error lists descriptors that are not listening sockets; the others
// are still imported.
func (s *SocketSet) ImportFDs(fds []int, activated bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inheritedFDs == nil {
		s.inheritedFDs = make(map[string][]*listenFD)
	}
	var errs []error
	for _, fd := range fds {
		ln, err := importListener(uintptr(fd), s.reaper)
		if err != nil {
			errs = append(errs, fmt.Errorf("import inherited socket (fd %d): %w", fd, err))
			continue
		}
		spec := specOf(ln)
		key := spec.Key()
		s.inheritedFDs[key] = append(s.inheritedFDs[key], &listenFD{ln: ln, inherited: true, socketActivated: activated})
	}
	return errors.Join(errs...)
}

// BeginTakeoverFromOldProcess declares that the old process still accepts on the imported sockets. The set does not accept on them
// until [SocketSet.StartListening], or remove their files until [SocketSet.TakeOwnershipOfSocketFiles].
func (s *SocketSet) BeginTakeoverFromOldProcess() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listenDelayed = true
	s.takingOverFromOldProcess = true
	s.sharedWithOtherProcess = true
}

func importListener(fd uintptr, r *fdReaper) (boundSocket, error) {
	syscall.CloseOnExec(int(fd))
	if kind, err := syscall.GetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_TYPE); err == nil && kind == syscall.SOCK_DGRAM {
		return newUDPSocket(os.NewFile(fd, "listener"))
	}
	if err := syscall.SetNonblock(int(fd), true); err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	return newListener(os.NewFile(fd, "listener"), r)
}

// specOf returns the AddressSpec for the address that ln is bound to. Of the socket options it fills in only DualStack.
func specOf(ln boundSocket) AddressSpec {
	spec := AddressSpec{}
	switch addr := ln.Addr().(type) {
	case *net.TCPAddr:
		ip, _ := netip.AddrFromSlice(addr.IP)
		spec.Addr = netip.AddrPortFrom(ip.WithZone(addr.Zone), uint16(addr.Port))
	case *net.UDPAddr:
		spec.Addr = addr.AddrPort()
		spec.UDP = true
	case *net.UnixAddr:
		spec.UnixPath = addr.Name
	}
	if spec.Addr.Addr().Is6() {
		only, err := getOption(ln, syscall.IPPROTO_IPV6, syscall.IPV6_V6ONLY)
		spec.Options.DualStack = err == nil && only == 0
	}
	return spec
}

// claimInheritedFDs gives a new socket the descriptors inherited for its address, if there are any.
func (s *SocketSet) claimInheritedFDs(socket *Socket) {
	socket.fds = s.inheritedFDs[socket.specKey]
	socket.socketActivated = len(socket.fds) > 0 && socket.fds[0].socketActivated
	delete(s.inheritedFDs, socket.specKey)
}

// unclaimInheritedFDs undoes claimInheritedFDs for inherited descriptors that were never accepted on.
func (s *SocketSet) unclaimInheritedFDs(socket *Socket, fds []*listenFD) {
	if _, active := s.sockets[socket.specKey]; active {
		return
	}
	for _, l := range fds {
		if l.inherited {
			s.inheritedFDs[socket.specKey] = append(s.inheritedFDs[socket.specKey], l)
		}
	}
}

// closeUnusedInheritedFDs closes the descriptors that no address claimed.
func (s *SocketSet) closeUnusedInheritedFDs() error {
	var errs []error
	for _, fds := range s.inheritedFDs {
		errs = append(errs, closeFDs(fds))
	}
	clear(s.inheritedFDs)
	return errors.Join(errs...)
}
