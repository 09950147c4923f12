package listen

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// settleDelay is how long a client that has received a SYN-ACK gets to complete its handshake once new SYNs are
	// blocked.
	settleDelay = 100 * time.Millisecond
	// If the accept queue overflowed, a retransmission comes after 200 ms at the earliest, and a later one within
	// maxSettleTime.
	settleDelayBusy = 300 * time.Millisecond
	maxSettleTime   = 4 * time.Second
)

// Drain is a graceful Close for a process that exits while clients are connecting. Connections whose handshake has
// begun are accepted and dispatched, where Close would reset them. Later SYNs are dropped; TCP retransmits them after a
// second, when the port is closed or owned by another process. Sockets shared with a new process or a supervisor are
// just closed, since another process will accept on them.
func (s *Set) Drain() error {
	s.mu.Lock()
	blocked := !s.exported && !s.closed && s.blockAll()
	s.blocked = blocked
	s.mu.Unlock()
	if !blocked {
		return s.Close()
	}
	s.awaitHandshakes()
	s.mu.Lock()
	var errs []error
	for _, socket := range s.sockets {
		for _, l := range socket.fds {
			errs = append(errs, l.drainQueue(socket, s.handle, s.report))
		}
	}
	s.mu.Unlock()
	return errors.Join(append(errs, s.Close())...)
}

// awaitHandshakes waits until no half-open connection is known and none has been accepted recently. The second
// condition covers SYN cookies, for which the kernel keeps no state.
func (s *Set) awaitHandshakes() {
	ports := map[uint16]bool{}
	for _, socket := range s.Sockets() {
		if tcp, ok := socket.Addr().(*net.TCPAddr); ok && !socket.activated {
			ports[uint16(tcp.Port)] = true
		}
	}
	accepted, quiet := s.accepted.Load(), settleDelay
	for end := time.Now().Add(maxSettleTime); time.Now().Before(end); quiet = settleDelayBusy {
		time.Sleep(quiet)
		before := accepted
		if accepted = s.accepted.Load(); accepted == before && !hasHalfOpen(ports) {
			return
		}
	}
}

// blockAll blocks new connections on all listening sockets except those from socket activation, whose clients are left
// to the next process. It reports whether it blocked any.
func (s *Set) blockAll() bool {
	blocked := false
	for _, socket := range s.sockets {
		if _, pending := s.waiting[socket]; pending {
			continue
		}
		if socket.path != "" {
			if socket.activated {
				s.stopAccepting(socket.fds...)
				continue
			}
			blocked = true
			if err := removeFile(socket.path, s.config.Remove); err != nil {
				s.report(err)
			}
			socket.path = "" // another process may bind the path from now on
			continue
		}
		for _, l := range socket.fds {
			if l.activated {
				s.stopAccepting(l)
				continue
			}
			blocked = true
			ln, ok := l.ln.(*listener)
			if !ok {
				continue // UDP
			}
			// Multipath TCP has no socket filters, and newer kernels restrict them to root. In those cases the accept
			// queue is only emptied.
			err := s.config.BlockNewConns(ln.file, netip.Addr{})
			if err != nil && !errors.Is(err, syscall.EOPNOTSUPP) && !errors.Is(err, syscall.EPERM) {
				s.report(&OptionError{Option: "SO_ATTACH_FILTER", Name: socket.Name(), Err: err})
			}
		}
	}
	return blocked
}

// stopAccepting stops the accept loops of the given descriptors.
func (s *Set) stopAccepting(fds ...*listenFD) {
	for _, l := range fds {
		if err := l.stopAccepting(); err != nil {
			s.report(err)
		}
	}
}

// BlockNewConns makes the kernel drop new connections to a listening socket while completing handshakes in progress. If
// to is valid, only connections to that address are dropped.
func BlockNewConns(socket *os.File, to netip.Addr) error {
	filter := dropSYNFilter()
	if to.IsValid() {
		filter = dropSYNFilterFor(to)
	}
	return control(socket, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	})
}

func control(socket *os.File, call func(fd int) error) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var callErr error
	err = raw.Control(func(fd uintptr) { callErr = call(int(fd)) })
	return errors.Join(err, callErr)
}

// dropSYNFilter returns a BPF filter that drops SYN without ACK and passes all other segments, such as the ACK that
// completes a handshake. The filter sees data from the TCP header on; byte 13 holds the flags.
func dropSYNFilter() []unix.SockFilter {
	const flags, syn, ack, all = 13, 0x02, 0x10, 1<<32 - 1
	return []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: flags},
		{Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: syn | ack},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: syn, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: all},
	}
}

// drainQueue accepts and dispatches all queued connections, unless the socket came from socket activation. It removes
// the filter from an inherited socket, which its original owner may still use.
func (l *listenFD) drainQueue(s *Socket, handle func(*Conn, *Socket), report func(error)) error {
	err := l.stopAccepting()
	ln, ok := l.ln.(*listener)
	if !ok || l.activated {
		return err
	}
	conns, callErr := ln.acceptNow()
	if callErr != nil {
		report(&AcceptError{Name: s.Name(), Err: callErr})
	}
	for _, c := range conns {
		handle(c, s)
	}
	if l.inherited && s.path == "" {
		_ = detachFilter(ln.file) // fails if there is no filter
	}
	return err
}
