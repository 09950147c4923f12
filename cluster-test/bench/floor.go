package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"unsafe"
)

// floorRelay gives a lower bound on a proxy's cost: the kernel's work to forward requests and responses. It has no HTTP
// parsing, timeouts or limits. Each client has one upstream connection, and a slow reader blocks the whole loop.
type floorRelay struct {
	epoll      int
	pipe       [2]int
	spliced    bool        // forward responses with splice
	servers    [2]int      // ports
	peerFD     map[int]int // maps each descriptor to the other side's
	isUpstream map[int]bool
	spare      []int       // idle upstream connections, used least recently used first
	tls        *tls.Config // nil if clients use plain TCP
	tlsConns   map[int]*tls.Conn
	buf        [64 << 10]byte
}

// floorProxy describes the relay as a proxy to benchmark.
func floorProxy() proxy {
	return proxy{
		name: "floor", program: os.Args[0], version: []string{"floor"}, conf: floorConf, supports: func(c benchCase) bool { return c.floor },
		args: func(conf string, _ setup) []string { return []string{"floor", conf} },
	}
}

// floorConf returns the relay's one-line configuration.
func floorConf(s setup) string {
	pemFile := ""
	if s.key != plain {
		pemFile = filepath.Join(s.ssl, string(s.key)+".pem")
	}
	return fmt.Sprintf("%d %d %d %t %d %q", s.port, s.backends[0], s.backends[1], s.spliced, s.size.servers, pemFile)
}

// newFloor parses a file written by floorConf.
func newFloor(path string) (f *floorRelay, port int, err error) {
	f = &floorRelay{peerFD: map[int]int{}, isUpstream: map[int]bool{}, tlsConns: map[int]*tls.Conn{}}
	var spare int
	var pemFile string
	conf, err := os.ReadFile(path)
	if err == nil {
		_, err = fmt.Sscanf(string(conf), "%d %d %d %t %d %q", &port, &f.servers[0], &f.servers[1], &f.spliced, &spare, &pemFile)
	}
	if err == nil && pemFile != "" {
		f.tls = &tls.Config{Certificates: make([]tls.Certificate, 1), DynamicRecordSizingDisabled: true}
		f.tls.Certificates[0], err = tls.LoadX509KeyPair(pemFile, pemFile)
	}
	f.spare = make([]int, spare)
	return f, port, err
}

// floorMain runs the relay until ctx is done.
func floorMain(ctx context.Context, args []string) error {
	if len(args) != 1 {
		fmt.Println("a relay without HTTP") // printed instead of a version
		return nil
	}
	f, port, err := newFloor(args[0])
	if err != nil {
		return err
	}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	if err != nil {
		return err
	}
	file, err := listener.File()
	if err = errors.Join(err, listener.Close()); err != nil {
		return err
	}
	defer file.Close()
	return f.run(ctx, int(file.Fd()))
}

func (f *floorRelay) run(ctx context.Context, listener int) (err error) {
	if f.epoll, err = syscall.EpollCreate1(0); err != nil {
		return err
	}
	if err := errors.Join(syscall.Pipe(f.pipe[:]), f.watch(listener)); err != nil {
		return err
	}
	_, _ = rawSyscall(syscall.SYS_FCNTL, uintptr(f.pipe[0]), syscall.F_SETPIPE_SZ, 256<<10) // a smaller pipe works too
	for i := 0; i < len(f.spare) && err == nil; i++ {
		f.spare[i], err = f.connect()
	}
	events := make([]syscall.EpollEvent, 256)
	for ctx.Err() == nil && err == nil {
		n, _ := rawSyscall(syscall.SYS_EPOLL_PWAIT, uintptr(f.epoll), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 100)
		for _, e := range events[:n] {
			if from := int(e.Fd); from == listener {
				err = f.accept(listener)
			} else if to, open := f.peerFD[from]; open && !f.forward(from, to) {
				delete(f.tlsConns, from)
				delete(f.tlsConns, to)
				delete(f.peerFD, from)
				delete(f.peerFD, to)
				err = errors.Join(syscall.Close(from), syscall.Close(to))
				break // later events may refer to the closed descriptors; epoll reports the rest again
			}
		}
	}
	return err
}

func (f *floorRelay) watch(fd int) error {
	return syscall.EpollCtl(f.epoll, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: int32(fd)})
}

// accept accepts a client and connects it to a server.
func (f *floorRelay) accept(listener int) error {
	client, _, err := syscall.Accept(listener)
	if err != nil {
		return err
	}
	server, err := f.connect()
	f.peerFD[client], f.peerFD[server], f.isUpstream[client] = server, client, false
	if f.tls != nil {
		conn := &handshakeConn{floorConn: floorConn{fd: uintptr(client)}}
		f.tlsConns[client] = tls.Server(conn, f.tls)
		_ = f.tlsConns[client].Handshake() // the next read reports any error
		conn.done = true
	}
	return errors.Join(err, syscall.SetsockoptInt(client, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1), f.watch(client))
}

// connect connects to the next server.
func (f *floorRelay) connect() (int, error) {
	server, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return 0, err
	}
	f.isUpstream[server] = true
	f.servers[0], f.servers[1] = f.servers[1], f.servers[0]
	return server, errors.Join(
		syscall.Connect(server, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: f.servers[0]}),
		syscall.SetsockoptInt(server, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1), f.watch(server))
}

// rotate swaps a client's upstream connection for a spare one, if any, on each request.
func (f *floorRelay) rotate(from, to int) int {
	if len(f.spare) == 0 || f.isUpstream[from] {
		return to
	}
	next := f.spare[0]
	f.spare = append(f.spare[1:], to)
	delete(f.peerFD, to)
	f.peerFD[from], f.peerFD[next] = next, from
	return next
}

// forward relays the available data. It returns false if either side has closed.
func (f *floorRelay) forward(from, to int) bool {
	buf := unsafe.Pointer(&f.buf)
	if !f.spliced || !f.isUpstream[from] {
		return f.copy(from, to)
	}
	pending, _ := rawSyscall(syscall.SYS_SPLICE, uintptr(from), 0, uintptr(f.pipe[1]), 0, 256<<10)
	open := pending > 0
	for pending > 0 {
		n, err := rawSyscall(syscall.SYS_SPLICE, uintptr(f.pipe[0]), 0, uintptr(to), 0, pending)
		if err != nil && err != syscall.EINTR { // drain the pipe for the next call
			n, _ = rawSyscall(syscall.SYS_READ, uintptr(f.pipe[0]), uintptr(buf), uintptr(len(f.buf)))
			open = false
		}
		pending -= n
	}
	return open
}

// copy forwards through user space instead of splicing.
func (f *floorRelay) copy(from, to int) bool {
	read := floorConn{fd: uintptr(from)}.Read
	if tlsConn := f.tlsConns[from]; tlsConn != nil {
		read = tlsConn.Read
	}
	n, _ := read(f.buf[:])
	if n == 0 {
		return false
	}
	write := floorConn{fd: uintptr(f.rotate(from, to))}.Write
	if tlsConn := f.tlsConns[to]; tlsConn != nil {
		write = tlsConn.Write
	}
	sent, _ := write(f.buf[:n])
	return sent == n
}

// floorConn implements as much of net.Conn on a descriptor as crypto/tls needs.
type floorConn struct {
	net.Conn
	fd uintptr
}

func (c floorConn) Read(p []byte) (int, error) { return c.transfer(syscall.SYS_RECVFROM, p) }

func (c floorConn) Write(p []byte) (int, error) { return c.transfer(syscall.SYS_SENDTO, p) }

func (c floorConn) transfer(trap uintptr, p []byte) (int, error) {
	for {
		n, _, errno := syscall.RawSyscall6(trap, c.fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)), syscall.MSG_NOSIGNAL, 0, 0)
		switch {
		case errno == syscall.EINTR:
		case errno != 0 || n == 0:
			return 0, io.EOF
		default:
			return int(n), nil
		}
	}
}

// handshakeConn reads the end of a TLS handshake byte by byte, because epoll would not report a request that crypto/tls
// had buffered with it.
type handshakeConn struct {
	floorConn
	hasWritten, done bool
}

func (c *handshakeConn) Read(p []byte) (int, error) {
	if c.hasWritten && !c.done {
		p = p[:1]
	}
	return c.floorConn.Read(p)
}

func (c *handshakeConn) Write(p []byte) (int, error) {
	c.hasWritten = true
	return c.floorConn.Write(p)
}

// rawSyscall makes a system call without notifying the Go scheduler. It returns 0 on error.
//
//go:uintptrescapes
func rawSyscall(trap uintptr, args ...uintptr) (uintptr, error) {
	var a [6]uintptr
	copy(a[:], args)
	n, _, errno := syscall.RawSyscall6(trap, a[0], a[1], a[2], a[3], a[4], a[5])
	if errno != 0 {
		return 0, errno
	}
	return n, nil
}
