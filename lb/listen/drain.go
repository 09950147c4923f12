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
	// handshakeGracePeriod is how long a client that has received a SYN-ACK gets to complete its handshake once new SYNs are
	// blocked.
	handshakeGracePeriod = 100 * time.Millisecond
	// queueOverflowGracePeriod is how long Drain keeps waiting for handshakes if the accept queue overflowed: a
	// client's first retransmission comes after 200 ms at the earliest, and a later one within maxHandshakeWait.
	queueOverflowGracePeriod = 300 * time.Millisecond
	maxHandshakeWait         = 4 * time.Second
)

// Drain is a graceful Close for a process that exits while clients are connecting. Connections whose handshake has
// begun are accepted and dispatched, where Close would reset them. Later SYNs are dropped; TCP retransmits them after a
// second, when the port is closed or owned by another process. Sockets shared with a new process or a supervisor are
// just closed, since another process will accept on them.
func (s *SocketSet) Drain() error {
	if s.config.Host.IsSimulated() { // it has no half-open connections
		return s.Close()
	}
	s.mu.Lock()
	blocked := !s.sharedWithOtherProcess && !s.closed && s.blockNewConnsOnAll()
	s.newConnsBlocked = blocked
	s.mu.Unlock()
	if !blocked {
		return s.Close()
	}
	s.awaitHandshakes()
	s.mu.Lock()
	var errs []error
	for _, socket := range s.sockets {
		for _, l := range socket.fds {
			errs = append(errs, l.drainQueue(socket, s.dispatchConn, s.reportError))
		}
	}
	s.mu.Unlock()
	return errors.Join(append(errs, s.Close())...)
}

// awaitHandshakes waits until no half-open connection is known and none has been accepted recently. The second
// condition covers SYN cookies, for which the kernel keeps no state.
func (s *SocketSet) awaitHandshakes() {
	ports := map[uint16]bool{}
	for _, socket := range s.Sockets() {
		if tcp, ok := socket.Addr().(*net.TCPAddr); ok && !socket.socketActivated {
			ports[uint16(tcp.Port)] = true
		}
	}
	accepted := s.numAccepted.Load()
	quiet := handshakeGracePeriod
	for end := time.Now().Add(maxHandshakeWait); time.Now().Before(end); quiet = queueOverflowGracePeriod {
		time.Sleep(quiet)
		before := accepted
		accepted = s.numAccepted.Load()
		if accepted == before && !hasSynRecvConns(ports) {
			return
		}
	}
}

// blockNewConnsOnAll blocks new connections on all listening sockets except those from socket activation, whose queued
// clients the next process will accept. It reports whether it blocked any.
func (s *SocketSet) blockNewConnsOnAll() bool {
	blocked := false
	for _, socket := range s.sockets {
		if _, pending := s.socketsAwaitingListen[socket]; pending {
			continue
		}
		if socket.unixPath != "" {
			if socket.socketActivated {
				s.stopAccepting(socket.fds...)
				continue
			}
			blocked = true
			if err := removeFile(socket.unixPath, s.config.RemoveSocketFile); err != nil {
				s.reportError(err)
			}
			socket.unixPath = "" // forget the removed socket file, so that it is not removed again after another process binds the path
			continue
		}
		for _, l := range socket.fds {
			if l.socketActivated {
				s.stopAccepting(l)
				continue
			}
			blocked = true
			ln, ok := l.ln.(*listener)
			if !ok {
				continue // skip UDP sockets
			}
			// Blocking needs a socket filter, which Multipath TCP lacks and newer kernels restrict to root. In those
			// cases Drain only empties the accept queue.
			err := s.config.BlockNewConns(ln.file, netip.Addr{})
			if err != nil && !errors.Is(err, syscall.EOPNOTSUPP) && !errors.Is(err, syscall.EPERM) {
				s.reportError(&OptionError{Option: "SO_ATTACH_FILTER", Address: socket.Name(), Err: err})
			}
		}
	}
	return blocked
}

func (s *SocketSet) stopAccepting(fds ...*listenFD) {
	for _, l := range fds {
		if err := l.stopAccepting(); err != nil {
			s.reportError(err)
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
	return withSocketFD(socket, func(fd int) error {
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	})
}

func withSocketFD(socket *os.File, call func(fd int) error) error {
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
	const tcpFlagsOffset, syn, ack, all = 13, 0x02, 0x10, 1<<32 - 1
	return []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: tcpFlagsOffset},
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
	if !ok || l.socketActivated {
		return err
	}
	conns, callErr := ln.acceptNow()
	if callErr != nil {
		report(&AcceptError{Address: s.Name(), Err: callErr})
	}
	for _, c := range conns {
		handle(c, s)
	}
	if l.inherited && s.unixPath == "" {
		_ = detachFilter(ln.file) // fails if there is no filter
	}
	return err
}
