package quicserver

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/net/ipv4"
)

// packetConn is a quic.Transport's view of a socket: it receives the packets that the Server routes to it, and sends
// directly.
type packetConn struct {
	socket *socket
	gso    bool
	queue  chan *packet
	closed chan struct{}
	close  func()

	bufferSetupDone bool

	// The source address of the last packet, cached because the packets of a batch usually share it.
	remote     netip.AddrPort
	remoteAddr *net.UDPAddr
}

var _ quic.OOBCapablePacketConn = (*packetConn)(nil)

func newPacketConn(k *socket, gso bool) *packetConn {
	c := &packetConn{socket: k, gso: gso, queue: make(chan *packet, 2*readBatchSize), closed: make(chan struct{})}
	c.close = sync.OnceFunc(func() { close(c.closed) })
	return c
}

// enqueue queues p for the transport and reports whether it took ownership of p. It blocks while the queue is full,
// which is brief because the transport never blocks on a packet.
func (c *packetConn) enqueue(p *packet) bool {
	select {
	case c.queue <- p:
		return true
	default:
	}
	select {
	case c.queue <- p:
		return true
	case <-c.closed:
		return false
	}
}

// ReadBatch waits for a packet and returns those that are queued. quic-go uses it instead of the other read methods.
func (c *packetConn) ReadBatch(messages []ipv4.Message, _ int) (n int, err error) {
	select {
	case p := <-c.queue:
		c.deliver(p, &messages[0])
	case <-c.closed:
		return 0, net.ErrClosed
	}
	for n = 1; n < len(messages) && len(c.queue) > 0; n++ {
		c.deliver(<-c.queue, &messages[n])
	}
	return n, nil
}

// deliver copies the received packet p into m for quic-go and releases p. m.OOB carries the local address, which
// quic-go uses as the source of its responses.
func (c *packetConn) deliver(p *packet, m *ipv4.Message) {
	if p.remote != c.remote {
		c.remoteAddr = net.UDPAddrFromAddrPort(p.remote)
		c.remote = p.remote
	}
	if p.size > len(m.Buffers[0]) && p.hasLongHeader() {
		m.Buffers[0] = make([]byte, p.size) // quic-go parses the buffer that it finds here, and sets its own again for the next read
	}
	m.Addr = c.remoteAddr
	m.N = copy(m.Buffers[0], p.payload())
	m.NN = len(appendTOS(c.socket.appendSourceAddr(m.OOB[:0], p.local), p.tos))
	packetPool.Put(p)
}

// WriteMsgUDP implements quic.OOBCapablePacketConn.
func (c *packetConn) WriteMsgUDP(b, oob []byte, addr *net.UDPAddr) (n, oobn int, err error) {
	return len(b), len(oob), c.socket.sendSegments(b, oob, addr.AddrPort(), c.gso)
}

// LocalAddr implements net.PacketConn.
func (c *packetConn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(c.socket.addr) }

// SetReadDeadline closes c regardless of the time given, because quic-go sets a read deadline only when it closes the
// transport.
func (c *packetConn) SetReadDeadline(time.Time) error { return c.Close() }

// Close implements net.PacketConn.
func (c *packetConn) Close() error {
	c.close()
	return nil
}

// SyscallConn keeps quic-go from setting socket options, which newSocket does instead. It fails while quic-go sets up
// the buffer sizes, so that quic-go neither overrides rcvbuf= and sndbuf= nor warns about them on stderr. Afterwards it
// returns a RawConn that does nothing.
func (c *packetConn) SyscallConn() (syscall.RawConn, error) {
	if !c.bufferSetupDone {
		return nil, errors.ErrUnsupported
	}
	return noopRawConn{}, nil
}

// SetWriteBuffer only records that quic-go has finished setting up the buffer sizes, since this is the last call of
// that setup; see SyscallConn.
func (c *packetConn) SetWriteBuffer(int) error {
	c.bufferSetupDone = true
	return nil
}

// SetReadBuffer does nothing; see SyscallConn.
func (*packetConn) SetReadBuffer(int) error { return nil }

// ReadFrom is not used by quic-go.
func (*packetConn) ReadFrom([]byte) (int, net.Addr, error) { return 0, nil, errors.ErrUnsupported }

// ReadMsgUDP is not used by quic-go.
func (*packetConn) ReadMsgUDP(_, _ []byte) (_, _, _ int, _ *net.UDPAddr, err error) {
	return 0, 0, 0, nil, errors.ErrUnsupported
}

// WriteTo is not used by quic-go.
func (*packetConn) WriteTo([]byte, net.Addr) (int, error) { return 0, errors.ErrUnsupported }

// SetDeadline is not used by quic-go.
func (*packetConn) SetDeadline(time.Time) error { return errors.ErrUnsupported }

// SetWriteDeadline is not used by quic-go.
func (*packetConn) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }

// noopRawConn is a syscall.RawConn on which every call succeeds without running.
type noopRawConn struct{}

func (noopRawConn) Control(func(uintptr)) error    { return nil }
func (noopRawConn) Read(func(uintptr) bool) error  { return nil }
func (noopRawConn) Write(func(uintptr) bool) error { return nil }
