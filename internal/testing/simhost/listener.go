package simhost

import (
	"cmp"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"

	"github.com/weir-lb/weir/internal/host"
)

// listener is a listening TCP or Unix socket.
type listener struct {
	deadlines
	process *Process
	addr    net.Addr
	unbind  func()
	queue   []*endpoint // guarded by Network.mu
}

// Listen implements host.Machine.
func (p *Process) Listen(network, address string) (net.Listener, error) {
	l := &listener{process: p}
	var err error
	switch network {
	case "tcp", "tcp4":
		err = l.bindTCP(address)
	case "unix":
		err = l.bindUnix(address)
	case "tcp6": // nothing can connect to it
		l.addr, err = net.ResolveTCPAddr(network, address)
		l.unbind = func() {}
		p.network.mu.Lock()
		defer p.network.mu.Unlock()
		p.adopt(l)
	default:
		err = syscall.EPROTONOSUPPORT
	}
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	return l, nil
}

// beginListen parses an address, and applies the faults of listening on it.
func (p *Process) beginListen(protocol, address string) (netip.AddrPort, error) {
	if strings.HasPrefix(address, ":") {
		address = "0.0.0.0" + address
	}
	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		return addr, err
	}
	return addr, p.machine.faults.apply(p.alive, call{kind: Listen, protocol: protocol, port: addr.Port()})
}

func (l *listener) bindTCP(address string) error {
	addr, err := l.process.beginListen("tcp", address)
	if err != nil {
		return err
	}
	m := l.process.machine
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	addr = m.withPort(addr)
	if err := m.tcpPorts.bind(addr, l); err != nil {
		return err
	}
	l.addr = net.TCPAddrFromAddrPort(addr)
	l.unbind = func() { delete(m.tcpPorts, addr) }
	l.process.adopt(l)
	return nil
}

// bindUnix creates a real file, because weir inspects, renames and removes it.
func (l *listener) bindUnix(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return syscall.EADDRINUSE
	}
	if err := l.process.AccessDisk(host.DiskChange, path); err != nil {
		return err
	}
	if err := syscall.Mknod(path, syscall.S_IFSOCK|0o755, 0); err != nil {
		return err
	}
	inode, err := inodeOf(path)
	if err != nil {
		return err
	}
	m := l.process.machine
	m.network.mu.Lock()
	defer m.network.mu.Unlock()
	m.unixListeners[inode] = l
	l.addr = &net.UnixAddr{Net: "unix", Name: path}
	l.unbind = func() {
		if m.unixListeners[inode] == l { // the inode of a removed file is reused
			delete(m.unixListeners, inode)
		}
	}
	l.process.adopt(l)
	return nil
}

func inodeOf(path string) (uint64, error) {
	var stat syscall.Stat_t
	err := syscall.Stat(path, &stat)
	return stat.Ino, err
}

// connect queues the other end of a new connection. The caller holds Network.mu.
func (l *listener) connect(client *endpoint) {
	server := &endpoint{process: l.process, local: client.remote, remote: client.local, peer: client}
	client.peer = server
	l.process.adopt(server)
	client.process.adopt(client)
	l.process.machine.trackAccepted(server)
	l.queue = append(l.queue, server)
	l.readable.notify()
}

// Accept implements net.Listener.
func (l *listener) Accept() (accepted net.Conn, err error) {
	expired := l.readable.await(func() bool {
		fault := l.acceptFault()
		l.process.network.mu.Lock()
		defer l.process.network.mu.Unlock()
		switch {
		case !l.process.sockets[l]:
			err = net.ErrClosed
		case len(l.queue) == 0:
			return false
		case fault != nil:
			err = os.NewSyscallError("accept4", fault)
		default:
			accepted = newConn(l.queue[0])
			l.queue = l.queue[1:]
		}
		return true
	})
	return accepted, opError("accept", l.addr, nil, cmp.Or(expired, err))
}

func (l *listener) acceptFault() error {
	addr, ok := l.addr.(*net.TCPAddr)
	if !ok {
		return nil
	}
	return l.process.machine.faults.effectOn(call{kind: Accept, protocol: "tcp", port: addr.AddrPort().Port()}).err
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }

// Close implements net.Listener. Unlike a kill, it removes the file of a Unix socket.
func (l *listener) Close() error {
	err := l.process.close(l)
	if err == nil && l.addr.Network() == "unix" {
		_ = os.Remove(l.addr.String()) // package net ignores this error too
	}
	return err
}

func (l *listener) release() {
	delete(l.process.sockets, l)
	l.unbind()
	for _, queued := range l.queue {
		queued.release()
	}
	l.readable.notify()
}
