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
	server DatagramServer // nil until Config.ServeUDP has been called
	isQUIC bool           // the socket's server handles QUIC rather than plain UDP
	paused bool
}

// newUDPSocket wraps a bound UDP socket. It closes file on error.
func newUDPSocket(file *os.File) (*udpSocket, error) {
	p := &udpSocket{file: file}
	err := withSocketFD(file, func(fd int) error {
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

func (p *udpSocket) run(s *Socket, serve func(*os.File, *Socket, *AddressSpec) (DatagramServer, error), report func(error)) {
	var err error
	if p.server != nil && p.isQUIC != s.spec.QUIC {
		if err := p.server.Close(); err != nil {
			report(err)
		}
		p.server = nil
		p.paused = false
	}
	switch {
	case p.paused:
		err = p.server.Resume()
	case p.server == nil:
		p.isQUIC = s.spec.QUIC
		p.server, err = serve(p.file, s, &s.spec)
		if err != nil {
			p.server = nil
		}
	}
	p.paused = false
	if err != nil {
		report(&OpenError{Syscall: "recvmsg", Address: s.Name(), Err: err})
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

// Addr implements boundSocket.
func (p *udpSocket) Addr() net.Addr { return p.addr }

// Close implements boundSocket.
func (p *udpSocket) Close() error {
	var err error
	if p.server != nil {
		err = p.server.Close()
	}
	return errors.Join(err, p.file.Close())
}

func (p *udpSocket) SyscallConn() (syscall.RawConn, error) { return p.file.SyscallConn() }

// File returns a duplicate descriptor.
func (p *udpSocket) File() (*os.File, error) {
	var fd int
	err := withSocketFD(p.file, func(own int) (err error) {
		fd, err = syscall.Dup(own)
		return err
	})
	if err != nil {
		return nil, err
	}
	syscall.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "listener"), nil
}

// listen implements boundSocket.
func (p *udpSocket) listen(spec *AddressSpec, report func(error)) error {
	return configureAndListen(p, spec, report)
}
