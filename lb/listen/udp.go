package listen

import (
	"errors"
	"net"
	"os"
	"syscall"
)

// udpSocket is a listening UDP socket. Nothing is accepted on it; one DatagramServer handles all its traffic.
type udpSocket struct {
	file   *os.File
	addr   net.Addr
	server DatagramServer // nil until served
	paused bool
}

// newUDPSocket wraps a bound UDP socket. It closes file on error.
func newUDPSocket(file *os.File) (*udpSocket, error) {
	p := &udpSocket{file: file}
	err := control(file, func(fd int) error {
		addr, err := localAddr(fd)
		if tcp, ok := addr.(*net.TCPAddr); ok {
			p.addr = net.UDPAddrFromAddrPort(tcp.AddrPort())
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return p, nil
}

func (p *udpSocket) run(s *Socket, serve func(*os.File, *Socket) (DatagramServer, error), report func(error)) {
	var err error
	switch {
	case p.paused:
		err = p.server.Resume()
	case p.server == nil:
		if p.server, err = serve(p.file, s); err != nil {
			p.server = nil
		}
	}
	p.paused = false
	if err != nil {
		report(&OpenError{Call: "recvmsg", Name: s.Name(), Err: err})
	}
}

// pause is the UDP equivalent of listenFD.stopAccepting.
func (p *udpSocket) pause() error {
	if p.server == nil || p.paused {
		return nil
	}
	p.paused = true
	return p.server.Pause()
}

// Addr implements descriptor.
func (p *udpSocket) Addr() net.Addr { return p.addr }

// Close implements descriptor.
func (p *udpSocket) Close() error {
	var err error
	if p.server != nil {
		err = p.server.Close()
	}
	return errors.Join(err, p.file.Close())
}

// SyscallConn implements syscall.Conn.
func (p *udpSocket) SyscallConn() (syscall.RawConn, error) { return p.file.SyscallConn() }

// File returns a duplicate descriptor.
func (p *udpSocket) File() (*os.File, error) {
	var fd int
	err := control(p.file, func(own int) (err error) {
		fd, err = syscall.Dup(own)
		return err
	})
	if err != nil {
		return nil, err
	}
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "listener"), nil
}
