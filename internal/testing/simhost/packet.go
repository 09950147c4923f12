package simhost

import (
	"bytes"
	"cmp"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// packetConn is a UDP socket. It implements net.PacketConn and, if it was dialed, net.Conn.
type packetConn struct {
	deadlines
	process *Process
	local   netip.AddrPort
	remote  netip.AddrPort // invalid unless it was dialed
	queue   []packet       // guarded by Network.mu
}

// packet is a datagram, or the error that an ICMP message causes.
type packet struct {
	from netip.AddrPort
	data []byte
	err  error
}

// ListenPacket implements host.Machine.
func (p *Process) ListenPacket(network, address string) (net.PacketConn, error) {
	addr, err := p.beginListen("udp", address)
	var c *packetConn
	if err == nil {
		c, err = p.bindUDP(addr, netip.AddrPort{})
	}
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	return c, nil
}

func (p *Process) bindUDP(local, remote netip.AddrPort) (*packetConn, error) {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	c := &packetConn{process: p, local: p.machine.withPort(local), remote: remote}
	if err := p.machine.udpPorts.bind(c.local, c); err != nil {
		return nil, err
	}
	p.adopt(c)
	return c, nil
}

// WriteToUDPAddrPort is like that of *net.UDPConn.
func (c *packetConn) WriteToUDPAddrPort(data []byte, addr netip.AddrPort) (int, error) {
	addr = netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port()) // a net.IP often has 16 bytes
	from := c.process.machine
	to := from.network.destination(from, addr.Addr())
	path := pathEffect(from, to, "udp", addr.Port())
	from.network.mu.Lock()
	defer from.network.mu.Unlock()
	if !c.process.sockets[c] {
		return 0, net.ErrClosed
	}
	if path.err != nil {
		return 0, opError("write", c.LocalAddr(), net.UDPAddrFromAddrPort(addr), path.err)
	}
	from.BytesSent.Add(int64(len(data)))
	if path.hangs {
		return len(data), nil
	}
	data = bytes.Clone(data)
	deliver := func() { c.deliver(data, to, addr) }
	time.AfterFunc(latency()+path.delay, deliver)
	if path.duplicateAfter > 0 {
		time.AfterFunc(latency()+path.delay+path.duplicateAfter, deliver)
	}
	return len(data), nil
}

func (c *packetConn) deliver(data []byte, to *Machine, addr netip.AddrPort) {
	source := c.local
	if source.Addr().IsUnspecified() {
		source = netip.AddrPortFrom(c.process.machine.Addr, source.Port())
	}
	to.network.mu.Lock()
	defer to.network.mu.Unlock()
	if receiver := to.udpPorts.find(addr); receiver != nil {
		receiver.enqueue(packet{from: source, data: data})
	} else if c.remote.IsValid() {
		c.enqueue(packet{err: syscall.ECONNREFUSED})
	}
}

func (c *packetConn) enqueue(p packet) {
	c.queue = append(c.queue, p)
	c.readable.notify()
}

// ReadFrom implements net.PacketConn.
func (c *packetConn) ReadFrom(buffer []byte) (int, net.Addr, error) {
	var next packet
	expired := c.readable.await(func() bool {
		c.process.network.mu.Lock()
		defer c.process.network.mu.Unlock()
		switch {
		case !c.process.sockets[c]:
			next.err = net.ErrClosed
		case len(c.queue) == 0:
			return false
		default:
			next = c.queue[0]
			c.queue = c.queue[1:]
		}
		return true
	})
	if err := cmp.Or(expired, next.err); err != nil {
		return 0, nil, opError("read", c.LocalAddr(), c.RemoteAddr(), err)
	}
	return copy(buffer, next.data), net.UDPAddrFromAddrPort(next.from), nil
}

// WriteTo implements net.PacketConn.
func (c *packetConn) WriteTo(data []byte, addr net.Addr) (int, error) {
	return c.WriteToUDPAddrPort(data, addr.(*net.UDPAddr).AddrPort())
}

// Read implements net.Conn.
func (c *packetConn) Read(buffer []byte) (int, error) {
	n, _, err := c.ReadFrom(buffer)
	return n, err
}

// Write implements net.Conn.
func (c *packetConn) Write(data []byte) (int, error) { return c.WriteToUDPAddrPort(data, c.remote) }

// SetReadBuffer does nothing, because the queue has no limit.
func (c *packetConn) SetReadBuffer(int) error { return nil }

// LocalAddr implements net.Conn.
func (c *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(c.local) }

// RemoteAddr implements net.Conn.
func (c *packetConn) RemoteAddr() net.Addr { return net.UDPAddrFromAddrPort(c.remote) }

// Close implements net.Conn.
func (c *packetConn) Close() error { return c.process.close(c) }

func (c *packetConn) release() {
	delete(c.process.sockets, c)
	delete(c.process.machine.udpPorts, c.local)
	c.readable.notify()
}
