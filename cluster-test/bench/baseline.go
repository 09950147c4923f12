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

// baselineRelay gives a lower bound on a proxy's cost: the kernel's work to forward requests and responses. It has no HTTP
// parsing, timeouts or limits. Each client has one upstream connection, and a slow reader blocks the whole loop.
type baselineRelay struct {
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

// baselineProxy describes the relay as a proxy to benchmark.
func baselineProxy() proxy {
	return proxy{
		name: "baseline", program: os.Args[0], version: []string{"baseline"}, conf: baselineConf, supports: func(c benchCase) bool { return c.baseline },
		args: func(conf string, _ setup) []string { return []string{"baseline", conf} },
	}
}

// baselineConf returns the relay's one-line configuration.
func baselineConf(s setup) string {
	pemFile := ""
	if s.key != plain {
		pemFile = filepath.Join(s.ssl, string(s.key)+".pem")
	}
	return fmt.Sprintf("%d %d %d %t %d %q", s.port, s.backends[0], s.backends[1], s.spliced, s.size.servers, pemFile)
}

// newBaseline parses a file written by baselineConf.
func newBaseline(path string) (r *baselineRelay, port int, err error) {
	r = &baselineRelay{peerFD: map[int]int{}, isUpstream: map[int]bool{}, tlsConns: map[int]*tls.Conn{}}
	var spare int
	var pemFile string
	conf, err := os.ReadFile(path)
	if err == nil {
		_, err = fmt.Sscanf(string(conf), "%d %d %d %t %d %q", &port, &r.servers[0], &r.servers[1], &r.spliced, &spare, &pemFile)
	}
	if err == nil && pemFile != "" {
		r.tls = &tls.Config{Certificates: make([]tls.Certificate, 1), DynamicRecordSizingDisabled: true}
		r.tls.Certificates[0], err = tls.LoadX509KeyPair(pemFile, pemFile)
	}
	r.spare = make([]int, spare)
	return r, port, err
}

// baselineMain runs the relay until ctx is done.
func baselineMain(ctx context.Context, args []string) error {
	if len(args) != 1 {
		fmt.Println("a relay without HTTP") // printed instead of a version
		return nil
	}
	r, port, err := newBaseline(args[0])
	if err != nil {
		return err
	}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	if err != nil {
		return err
	}
	file, err := listener.File()
	err = errors.Join(err, listener.Close())
	if err != nil {
		return err
	}
	defer file.Close()
	return r.run(ctx, int(file.Fd()))
}

func (r *baselineRelay) run(ctx context.Context, listener int) (err error) {
	r.epoll, err = syscall.EpollCreate1(0)
	if err != nil {
		return err
	}
	if err := errors.Join(syscall.Pipe(r.pipe[:]), r.watch(listener)); err != nil {
		return err
	}
	_, _ = rawSyscall(syscall.SYS_FCNTL, uintptr(r.pipe[0]), syscall.F_SETPIPE_SZ, 256<<10) // a smaller pipe works too
	for i := 0; i < len(r.spare) && err == nil; i++ {
		r.spare[i], err = r.connect()
	}
	events := make([]syscall.EpollEvent, 256)
	for ctx.Err() == nil && err == nil {
		n, _ := rawSyscall(syscall.SYS_EPOLL_PWAIT, uintptr(r.epoll), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 100)
		for _, e := range events[:n] {
			if from := int(e.Fd); from == listener {
				err = r.accept(listener)
			} else if to, open := r.peerFD[from]; open && !r.forward(from, to) {
				delete(r.tlsConns, from)
				delete(r.tlsConns, to)
				delete(r.peerFD, from)
				delete(r.peerFD, to)
				err = errors.Join(syscall.Close(from), syscall.Close(to))
				break // later events may refer to the closed descriptors; epoll reports the rest again
			}
		}
	}
	return err
}

func (r *baselineRelay) watch(fd int) error {
	return syscall.EpollCtl(r.epoll, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: int32(fd)})
}

// accept accepts a client and connects it to a server.
func (r *baselineRelay) accept(listener int) error {
	client, _, err := syscall.Accept(listener)
	if err != nil {
		return err
	}
	server, err := r.connect()
	r.peerFD[client] = server
	r.peerFD[server] = client
	r.isUpstream[client] = false
	if r.tls != nil {
		conn := &handshakeConn{baselineConn: baselineConn{fd: uintptr(client)}}
		r.tlsConns[client] = tls.Server(conn, r.tls)
		_ = r.tlsConns[client].Handshake() // the next read reports any error
		conn.done = true
	}
	return errors.Join(err, syscall.SetsockoptInt(client, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1), r.watch(client))
}

// connect connects to the next server.
func (r *baselineRelay) connect() (int, error) {
	server, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return 0, err
	}
	r.isUpstream[server] = true
	r.servers[0], r.servers[1] = r.servers[1], r.servers[0]
	return server, errors.Join(
		syscall.Connect(server, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: r.servers[0]}),
		syscall.SetsockoptInt(server, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1), r.watch(server))
}

// rotate swaps a client's upstream connection for a spare one, if any, on each request.
func (r *baselineRelay) rotate(from, to int) int {
	if len(r.spare) == 0 || r.isUpstream[from] {
		return to
	}
	next := r.spare[0]
	r.spare = append(r.spare[1:], to)
	delete(r.peerFD, to)
	r.peerFD[from] = next
	r.peerFD[next] = from
	return next
}

// forward relays the available data. It returns false if either side has closed.
func (r *baselineRelay) forward(from, to int) bool {
	buf := unsafe.Pointer(&r.buf)
	if !r.spliced || !r.isUpstream[from] {
		return r.copy(from, to)
	}
	pending, _ := rawSyscall(syscall.SYS_SPLICE, uintptr(from), 0, uintptr(r.pipe[1]), 0, 256<<10)
	open := pending > 0
	for pending > 0 {
		n, err := rawSyscall(syscall.SYS_SPLICE, uintptr(r.pipe[0]), 0, uintptr(to), 0, pending)
		if err != nil && err != syscall.EINTR { // drain the pipe for the next call
			n, _ = rawSyscall(syscall.SYS_READ, uintptr(r.pipe[0]), uintptr(buf), uintptr(len(r.buf)))
			open = false
		}
		pending -= n
	}
	return open
}

// copy forwards through user space instead of splicing.
func (r *baselineRelay) copy(from, to int) bool {
	read := baselineConn{fd: uintptr(from)}.Read
	if tlsConn := r.tlsConns[from]; tlsConn != nil {
		read = tlsConn.Read
	}
	n, _ := read(r.buf[:])
	if n == 0 {
		return false
	}
	write := baselineConn{fd: uintptr(r.rotate(from, to))}.Write
	if tlsConn := r.tlsConns[to]; tlsConn != nil {
		write = tlsConn.Write
	}
	sent, _ := write(r.buf[:n])
	return sent == n
}

// baselineConn implements as much of net.Conn on a descriptor as crypto/tls needs.
type baselineConn struct {
	net.Conn
	fd uintptr
}

func (c baselineConn) Read(p []byte) (int, error) { return c.transfer(syscall.SYS_RECVFROM, p) }

func (c baselineConn) Write(p []byte) (int, error) { return c.transfer(syscall.SYS_SENDTO, p) }

func (c baselineConn) transfer(trap uintptr, p []byte) (int, error) {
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
	baselineConn
	hasWritten, done bool
}

func (c *handshakeConn) Read(p []byte) (int, error) {
	if c.hasWritten && !c.done {
		p = p[:1]
	}
	return c.baselineConn.Read(p)
}

func (c *handshakeConn) Write(p []byte) (int, error) {
	c.hasWritten = true
	return c.baselineConn.Write(p)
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
