package apiport

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/process/fdpass"
)

// socket is a listening socket.
type socket struct {
	addr     netip.AddrPort
	file     *os.File     // nil on a simulated machine
	listener net.Listener // a duplicate of file; nil while this process does not accept
}

func (s *socket) newListener(h host.Host) (net.Listener, error) {
	if h.IsSimulated() {
		return h.Listen("tcp", s.addr.String())
	}
	return net.FileListener(s.file)
}

func (s *socket) stopAccepting() {
	if s.listener != nil {
		_ = s.listener.Close() // closing a listening socket loses no data
		s.listener = nil
	}
}

func closeSockets(sockets []*socket) {
	for _, s := range sockets {
		s.stopAccepting()
		_ = s.file.Close()
	}
}

func (s *socket) setReusePort(value int) error {
	raw, err := s.file.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, value) })
	return errors.Join(closed, err)
}

// covers reports whether a socket on a receives the connections to b.
func covers(a, b netip.AddrPort) bool {
	isWildcardOfB := a.Addr().IsUnspecified() && a.Addr().Is4() == b.Addr().Is4()
	return a.Port() == b.Port() && (isWildcardOfB || a.Addr().WithZone("") == b.Addr().WithZone(""))
}

// withoutCovered omits the addresses that a wildcard among them covers, which Linux would refuse to bind.
func withoutCovered(listens []config.APIListen) []config.APIListen {
	return slices.DeleteFunc(slices.Clone(listens), func(l config.APIListen) bool {
		return slices.ContainsFunc(listens, func(other config.APIListen) bool {
			return other.Addr != l.Addr && other.Addr.Addr().IsUnspecified() && covers(other.Addr, l.Addr)
		})
	})
}

func bindError(l config.APIListen, err error) error {
	located := l.Pos.Errorf("%v", err)
	located.Err = err
	return located
}

// Check tests that the addresses can be bound. As for the listen directive, one that is in use passes, because weir may be running.
func Check(listens []config.APIListen) error {
	for _, l := range listens {
		file, err := listen.Bind(&listen.AddressSpec{Addr: l.Addr})
		if err == nil {
			err = file.Close()
		}
		if err != nil && !errors.Is(err, syscall.EADDRINUSE) {
			return bindError(l, err)
		}
	}
	return nil
}

// Files returns the listening sockets, for the new process of a binary upgrade. The Server still owns them.
func (s *Server) Files() (files []*os.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, socket := range s.sockets {
		files = append(files, socket.file)
	}
	return files
}

// Inherit takes over the descriptors of the old process's Files. The first Change closes those that it does not need.
func (s *Server) Inherit(fds []int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fd := range fds {
		inherited := &socket{file: fdpass.NewFile(fd)}
		s.sockets = append(s.sockets, inherited)
		l, err := net.FileListener(inherited.file)
		if err != nil {
			return err
		}
		inherited.addr, _ = netip.ParseAddrPort(l.Addr().String()) // a socket of another kind matches no directive
		_ = l.Close()
	}
	return nil
}

// Change is a prepared set of sockets. One must be committed or discarded before the next is prepared.
type Change struct {
	server *Server
	next   []*socket
	added  []*socket
}

// Prepare opens the sockets that listens adds. On error nothing has changed.
func (s *Server) Prepare(listens []config.APIListen) (*Change, error) {
	s.mu.Lock()
	current := s.sockets
	s.mu.Unlock()
	c := &Change{server: s}
	for _, l := range withoutCovered(listens) {
		if i := slices.IndexFunc(current, func(old *socket) bool { return old.addr == l.Addr }); i >= 0 {
			c.next = append(c.next, current[i])
			continue
		}
		added, err := s.open(l.Addr, current)
		if err != nil {
			c.Discard()
			return nil, bindError(l, err)
		}
		c.next = append(c.next, added)
		c.added = append(c.added, added)
	}
	return c, nil
}

// open returns a listening socket. When a port changes between a wildcard and single addresses, the old and the new sockets must
// coexist until the commit, which Linux allows if all have SO_REUSEPORT during the bind.
func (s *Server) open(addr netip.AddrPort, current []*socket) (*socket, error) {
	if s.opts.Host.IsSimulated() {
		l, err := s.opts.Host.Listen("tcp", addr.String())
		if err != nil {
			return nil, err
		}
		return &socket{addr: addr}, l.Close()
	}
	spec := &listen.AddressSpec{Addr: addr}
	for _, old := range current {
		if covers(old.addr, addr) || covers(addr, old.addr) {
			spec.Options.ReusePort = old.setReusePort(1) == nil
			defer old.setReusePort(0)
		}
	}
	file, err := s.opts.Bind(spec)
	if err != nil {
		return nil, err
	}
	opened := &socket{addr: addr, file: file}
	l, err := listen.Listen(file, spec)
	if err == nil {
		err = errors.Join(l.Close(), opened.setReusePort(0))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return opened, nil
}

// Discard closes the sockets that Prepare has opened.
func (c *Change) Discard() { closeSockets(c.added) }

// Commit activates the new sockets. It closes the other ones, and the connections to addresses that are no longer served.
func (c *Change) Commit() {
	s := c.server
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		c.Discard()
		return
	}
	closeSockets(slices.DeleteFunc(slices.Clone(s.sockets), func(old *socket) bool { return slices.Contains(c.next, old) }))
	s.sockets = c.next
	s.conns.closeIf(func(client *conn) bool {
		local := client.LocalAddr().(*net.TCPAddr).AddrPort()
		return !slices.ContainsFunc(c.next, func(kept *socket) bool { return covers(kept.addr, local) })
	})
	if !s.serving.Load() {
		return
	}
	if err := s.startAccepting(); err != nil {
		s.opts.Log.Logf(errorlog.Alert, 0, "API port: %v", err)
	}
}
