package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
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
	buf     [64 << 10]byte
}

// floorConf is all that it needs to know.
func floorConf(s setup) string { return fmt.Sprintln(s.port, s.backends[0], s.backends[1], s.spliced) }

// floorMain relays until it is told to end.
func floorMain(ctx context.Context, args []string) error {
	if len(args) != 1 {
		fmt.Println("a relay without HTTP") // in the place of a version
		return nil
	}
	f := &floor{other: map[int]int{}, replies: map[int]bool{}}
	var port int
	conf, err := os.ReadFile(args[0])
	if err == nil {
		_, err = fmt.Sscan(string(conf), &port, &f.servers[0], &f.servers[1], &f.spliced)
	}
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
	events := make([]syscall.EpollEvent, 256)
	for ctx.Err() == nil && err == nil {
		n, _ := call(syscall.SYS_EPOLL_PWAIT, uintptr(f.epoll), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 100)
		for _, e := range events[:n] {
			if from := int(e.Fd); from == listener {
				err = f.accept(listener)
			} else if to, open := f.other[from]; open && !f.move(from, to) {
				delete(f.other, from)
				delete(f.other, to)
				err = errors.Join(syscall.Close(from), syscall.Close(to))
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
	server, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	f.other[client], f.other[server], f.replies[client], f.replies[server] = server, client, false, true
	f.servers[0], f.servers[1] = f.servers[1], f.servers[0]
	return errors.Join(
		syscall.Connect(server, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: f.servers[0]}),
		syscall.SetsockoptInt(client, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1),
		syscall.SetsockoptInt(server, syscall.IPPROTO_TCP, syscall.TCP_NODELAY, 1),
		f.watch(client), f.watch(server))
}

// move passes on what has come; false: a side has ended.
func (f *floor) move(from, to int) bool {
	buf := unsafe.Pointer(&f.buf)
	if !f.spliced || !f.replies[from] {
		n, _ := call(syscall.SYS_RECVFROM, uintptr(from), uintptr(buf), uintptr(len(f.buf)), syscall.MSG_DONTWAIT)
		sent, _ := call(syscall.SYS_SENDTO, uintptr(to), uintptr(buf), n, syscall.MSG_NOSIGNAL)
		return n > 0 && sent == n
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
