package listen

import (
	"errors"
	"net"
	"os"
	"syscall"
)

// packets is a socket of UDP among the listeners: whoever serves it has all of it, and accepts nothing.
type packets struct {
	file   *os.File
	addr   net.Addr
	server Datagrams // nil while nobody serves it
	paused bool
}

// newPackets closes the file if it fails.
func newPackets(file *os.File) (*packets, error) {
	p := &packets{file: file}
	err := control(file, func(fd int) error {
		addr, err := boundTo(fd)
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

func (p *packets) run(s *Socket, serve func(*os.File, *Socket) (Datagrams, error), report func(error)) {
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

// pause is halt for datagrams.
func (p *packets) pause() error {
	if p.server == nil || p.paused {
		return nil
	}
	p.paused = true
	return p.server.Pause()
}

// Addr implements descriptor.
func (p *packets) Addr() net.Addr { return p.addr }

// Close implements descriptor.
func (p *packets) Close() error {
	var err error
	if p.server != nil {
		err = p.server.Close()
	}
	return errors.Join(err, p.file.Close())
}

// SyscallConn implements syscall.Conn.
func (p *packets) SyscallConn() (syscall.RawConn, error) { return p.file.SyscallConn() }

// File returns a duplicate.
func (p *packets) File() (*os.File, error) {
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
