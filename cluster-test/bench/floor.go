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

// floor is what the kernel takes for passing requests and replies on, and next to nothing else: a relay that knows no HTTP, no
// time and no limit. Each client has a connection to a server, and the loop waits for whoever does not take what it is given.
type floor struct {
	epoll   int
	pipe    [2]int
	spliced bool        // replies are
	servers [2]int      // ports
	other   map[int]int // the descriptor of each side's other one
	replies map[int]bool
	spare   []int       // further connections to servers; each request takes the one that has been idle for longest
	tls     *tls.Config // nil: clients speak none
	secured map[int]*tls.Conn
	buf     [64 << 10]byte
}

// floorProxy is the floor among the proxies.
func floorProxy() proxy {
	return proxy{
		name: "floor", program: os.Args[0], version: []string{"floor"}, conf: floorConf, fits: func(c benchCase) bool { return c.floor },
		args: func(conf string, _ setup) []string { return []string{"floor", conf} },
	}
}

// floorConf is all that it needs to know.
func floorConf(s setup) string {
	pair := ""
	if s.key != plain {
		pair = filepath.Join(s.ssl, string(s.key)+".pem")
	}
	return fmt.Sprintf("%d %d %d %t %d %q", s.port, s.backends[0], s.backends[1], s.spliced, s.size.servers, pair)
}

// newFloor reads that.
func newFloor(path string) (f *floor, port int, err error) {
	f = &floor{other: map[int]int{}, replies: map[int]bool{}, secured: map[int]*tls.Conn{}}
	var spare int
	var pair string
	conf, err := os.ReadFile(path)
	if err == nil {
		_, err = fmt.Sscanf(string(conf), "%d %d %d %t %d %q", &port, &f.servers[0], &f.servers[1], &f.spliced, &spare, &pair)
	}
	if err == nil && pair != "" {
		f.tls = &tls.Config{Certificates: make([]tls.Certificate, 1), DynamicRecordSizingDisabled: true}
		f.tls.Certificates[0], err = tls.LoadX509KeyPair(pair, pair)
	}
	f.spare = make([]int, spare)
	return f, port, err
}

// floorMain relays until it is told to end.
func floorMain(ctx context.Context, args []string) error {
	if len(args) != 1 {
		fmt.Println("a relay without HTTP") // in the place of a version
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

func (f *floor) run(ctx context.Context, listener int) (err error) {
	if f.epoll, err = syscall.EpollCreate1(0); err != nil {
		return err
	}
	if err := errors.Join(syscall.Pipe(f.pipe[:]), f.watch(listener)); err != nil {
		return err
	}
	_, _ = call(syscall.SYS_FCNTL, uintptr(f.pipe[0]), syscall.F_SETPIPE_SZ, 256<<10) // a smaller one works, too
	for i := 0; i < len(f.spare) && err == nil; i++ {
		f.spare[i], err = f.connect()
	}
	events := make([]syscall.EpollEvent, 256)
	for ctx.Err() == nil && err == nil {
		n, _ := call(syscall.SYS_EPOLL_PWAIT, uintptr(f.epoll), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 100)
		for _, e := range events[:n] {
			if from := int(e.Fd); from == listener {
				err = f.accept(listener)
			} else if to, open := f.other[from]; open && !f.move(from, to) {
				delete(f.secured, from)
				delete(f.secured, to)
				delete(f.other, from)
				delete(f.other, to)
				err = errors.Join(syscall.Close(from), syscall.Close(to))
				break // further events may be of these descriptors, which the next client gets; the others are told again
			}
		}
	}
	return err
}

func (f *floor) watch(fd int) error {
	return syscall.EpollCtl(f.epoll, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: int32(fd)})
}

// accept gives a client its server.
func (f *floor) accept(listener int) error {
	client, _, err := syscall.Accept(listener)
	if err != nil {
		return err
	}
	server, err := f.connect()
	f.other[client], f.other[server], f.replies[client] = server, client, false
	if f.tls != nil {
		conn := &handshaking{floorConn: floorConn{fd: uintptr(client)}}
		f.secured[client] = tls.Server(conn, f.tls)
		_ = f.secured[client].Handshake() // the next read tells how it went
		conn.done = true
	}
	return errors.Join(err, syscall.SetsockoptInt(client, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1), f.watch(client))
}

// connect makes a connection to the next server.
func (f *floor) connect() (int, error) {
	server, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return 0, err
	}
	f.replies[server] = true
	f.servers[0], f.servers[1] = f.servers[1], f.servers[0]
	return server, errors.Join(
		syscall.Connect(server, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: f.servers[0]}),
		syscall.SetsockoptInt(server, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1), f.watch(server))
}

// rotate gives a client that asks a spare connection in the place of its last, if there are any.
func (f *floor) rotate(from, to int) int {
	if len(f.spare) == 0 || f.replies[from] {
		return to
	}
	next := f.spare[0]
	f.spare = append(f.spare[1:], to)
	delete(f.other, to)
	f.other[from], f.other[next] = next, from
	return next
}

// move passes on what has come; false: a side has ended.
func (f *floor) move(from, to int) bool {
	buf := unsafe.Pointer(&f.buf)
	if !f.spliced || !f.replies[from] {
		return f.copy(from, to)
	}
	held, _ := call(syscall.SYS_SPLICE, uintptr(from), 0, uintptr(f.pipe[1]), 0, 256<<10)
	open := held > 0
	for held > 0 {
		n, err := call(syscall.SYS_SPLICE, uintptr(f.pipe[0]), 0, uintptr(to), 0, held)
		if err != nil && err != syscall.EINTR { // the pipe must be empty for the next
			n, _ = call(syscall.SYS_READ, uintptr(f.pipe[0]), uintptr(buf), uintptr(len(f.buf)))
			open = false
		}
		held -= n
	}
	return open
}

// copy is move through the process.
func (f *floor) copy(from, to int) bool {
	read := floorConn{fd: uintptr(from)}.Read
	if secured := f.secured[from]; secured != nil {
		read = secured.Read
	}
	n, _ := read(f.buf[:])
	if n == 0 {
		return false
	}
	write := floorConn{fd: uintptr(f.rotate(from, to))}.Write
	if secured := f.secured[to]; secured != nil {
		write = secured.Write
	}
	sent, _ := write(f.buf[:n])
	return sent == n
}

// floorConn is a descriptor as far as TLS uses it.
type floorConn struct {
	net.Conn
	fd uintptr
}

func (c floorConn) Read(p []byte) (int, error) { return c.pass(syscall.SYS_RECVFROM, p) }

func (c floorConn) Write(p []byte) (int, error) { return c.pass(syscall.SYS_SENDTO, p) }

func (c floorConn) pass(number uintptr, p []byte) (int, error) {
	for {
		n, _, errno := syscall.RawSyscall6(number, c.fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)), syscall.MSG_NOSIGNAL, 0, 0)
		switch {
		case errno == syscall.EINTR:
		case errno != 0 || n == 0:
			return 0, io.EOF
		default:
			return int(n), nil
		}
	}
}

// handshaking reads the end of a handshake byte by byte: epoll would not tell of a request that TLS has taken in with it.
type handshaking struct {
	floorConn
	answered, done bool
}

func (c *handshaking) Read(p []byte) (int, error) {
	if c.answered && !c.done {
		p = p[:1]
	}
	return c.floorConn.Read(p)
}

func (c *handshaking) Write(p []byte) (int, error) {
	c.answered = true
	return c.floorConn.Write(p)
}

// call is a system call of which Go's scheduler does not hear; it returns 0 with an error.
//
//go:uintptrescapes
func call(number uintptr, args ...uintptr) (uintptr, error) {
	var a [6]uintptr
	copy(a[:], args)
	n, _, errno := syscall.RawSyscall6(number, a[0], a[1], a[2], a[3], a[4], a[5])
	if errno != 0 {
		return 0, errno
	}
	return n, nil
}
