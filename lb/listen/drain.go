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
	// settle is how long a client that has been answered may take to complete its connection once no new ones begin.
	settle = 100 * time.Millisecond
	// Where the kernel has had no room for some, their next try comes after 200 ms at the earliest, and a later one within settleMost.
	settleBusy = 300 * time.Millisecond
	settleMost = 4 * time.Second
)

// Drain is Close for a process that goes while clients come: those whom the kernel has answered are accepted and handed over, where
// Close would reset them. Who comes later is not answered; TCP asks again a second later, when the port is closed or another process
// has it. Sockets that a successor has are only closed, since it accepts on them, and so are those of a supervisor, which passes them on.
func (s *Set) Drain() error {
	s.mu.Lock()
	fenced := !s.handedOn && !s.closed && s.fence()
	s.fenced = fenced
	s.mu.Unlock()
	if !fenced {
		return s.Close()
	}
	s.settle()
	s.mu.Lock()
	var errs []error
	for _, socket := range s.sockets {
		for _, l := range socket.lanes {
			errs = append(errs, l.empty(socket, s.handle, s.report))
		}
	}
	s.mu.Unlock()
	return errors.Join(append(errs, s.Close())...)
}

// settle waits until all who have been answered can be accepted: none is known to be missing, and none came of late. Where the kernel
// answers with cookies it does not know of them itself.
func (s *Set) settle() {
	ports := map[uint16]bool{}
	for _, socket := range s.Sockets() {
		if tcp, ok := socket.Addr().(*net.TCPAddr); ok && !socket.lent {
			ports[uint16(tcp.Port)] = true
		}
	}
	came, quiet := s.taken.Load(), settle
	for end := time.Now().Add(settleMost); time.Now().Before(end); quiet = settleBusy {
		time.Sleep(quiet)
		before := came
		if came = s.taken.Load(); came == before && !answering(ports) {
			return
		}
	}
}

// fence keeps new connections off all sockets that listen, but for lent ones: who comes there is left to the next process that gets
// them. false: there are no others.
func (s *Set) fence() bool {
	fenced := false
	for _, socket := range s.sockets {
		if _, waits := s.waiting[socket]; waits {
			continue
		}
		if socket.path != "" {
			if socket.lent {
				s.leave(socket.lanes...)
				continue
			}
			fenced = true
			if err := removeFile(socket.path, s.config.Remove); err != nil {
				s.report(err)
			}
			socket.path = "" // another process may take it from now on
			continue
		}
		for _, l := range socket.lanes {
			if l.lent {
				s.leave(l)
				continue
			}
			fenced = true
			ln, ok := l.ln.(*listener)
			if !ok {
				continue // one of UDP
			}
			// Multipath TCP has no filters, and newer kernels leave them to root: then the queue is only emptied.
			err := s.config.Fence(ln.file, netip.Addr{})
			if err != nil && !errors.Is(err, syscall.EOPNOTSUPP) && !errors.Is(err, syscall.EPERM) {
				s.report(&OptionError{Option: "SO_ATTACH_FILTER", Name: socket.Name(), Err: err})
			}
		}
	}
	return fenced
}

// leave accepts nothing more on lanes.
func (s *Set) leave(lanes ...*lane) {
	for _, l := range lanes {
		if err := l.halt(); err != nil {
			s.report(err)
		}
	}
}

// Fence makes the kernel keep new connections off a listening socket, and go on with those that it has answered. If to is valid, it does
// so for connections to that address only.
func Fence(socket *os.File, to netip.Addr) error {
	filter := noNewConnections()
	if to.IsValid() {
		filter = noNewConnectionsTo(to)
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
	var failed error
	err = raw.Control(func(fd uintptr) { failed = call(int(fd)) })
	return errors.Join(err, failed)
}

// noNewConnections is a packet filter that drops the first segment of a connection, SYN without ACK, and lets all others pass, such as
// the answer that completes one. It sees segments from the head of TCP on, whose byte 13 holds the flags.
func noNewConnections() []unix.SockFilter {
	const flags, syn, ack, all = 13, 0x02, 0x10, 1<<32 - 1
	return []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: flags},
		{Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: syn | ack},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: syn, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: all},
	}
}

// empty hands over what has not been accepted yet, unless the socket is lent. The filter of an inherited socket ends with it, as its first
// owner may still have it.
func (l *lane) empty(s *Socket, handle func(*Conn, *Socket), report func(error)) error {
	err := l.halt()
	ln, ok := l.ln.(*listener)
	if !ok || l.lent {
		return err
	}
	conns, failed := ln.acceptNow()
	if failed != nil {
		report(&AcceptError{Name: s.Name(), Err: failed})
	}
	for _, c := range conns {
		handle(c, s)
	}
	if l.inherited && s.path == "" {
		_ = unfence(ln.file) // fails where there is none
	}
	return err
}
