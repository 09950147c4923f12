package gossip

import (
	"errors"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/hashicorp/memberlist"
)

const (
	maxReadBytesPerStream = 4 << 20 // read limit per TCP connection on the gossip port; enough for a member list of thousands of nodes
	maxConcurrentStreams  = 64      // maximum concurrent TCP connections on the gossip port
)

var errOversized = errors.New("message exceeds the size limit")

// detectorTransport is the view that one detector has of the gossip port. Shutting it down leaves the port open.
type detectorTransport struct {
	memberlist.NodeAwareTransport
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  chan struct{}
}

func newDetectorTransport(port memberlist.NodeAwareTransport) *detectorTransport {
	return &detectorTransport{
		NodeAwareTransport: port, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), closed: make(chan struct{}),
	}
}

// PacketCh implements memberlist.Transport.
func (t *detectorTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *detectorTransport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *detectorTransport) Shutdown() error {
	close(t.closed)
	return nil
}

func (t *detectorTransport) isShutDown() bool {
	select {
	case <-t.closed:
		return true
	default:
		return false
	}
}

// errAddrNotAllowed is the reason for rejecting traffic from a disallowed address.
var errAddrNotAllowed = errors.New("address is not in the cluster's allow list")

// checkAddr reports whether a sender is allowed, and logs it if not.
func (g *Gossip) checkAddr(from net.Addr) bool {
	if g.opts.AllowAddr == nil || isAllowed(g.opts.AllowAddr, from.String()) {
		return true
	}
	g.logger.logRejection(&g.counters.disallowedAddr, from.String(), errAddrNotAllowed.Error())
	return false
}

// isAllowed reports whether an ip:port address is allowed. An unparsable address is not.
func isAllowed(allow func(netip.Addr) bool, addr string) bool {
	at, err := netip.ParseAddrPort(addr)
	return err == nil && allow(at.Addr())
}

// forwardLoop passes the packets and streams of allowed senders to the current detector, until Close.
func (g *Gossip) forwardLoop() {
	for {
		select {
		case p := <-g.transport.PacketCh():
			g.forwardPacket(p)
		case conn := <-g.transport.StreamCh():
			g.forwardStream(conn)
		case <-g.ctx.Done():
			return
		}
	}
}

func (g *Gossip) forwardPacket(p *memberlist.Packet) {
	if !g.checkAddr(p.From) {
		return
	}
	to := g.memberlist().transport
	select {
	case to.packets <- p:
	case <-to.closed:
	}
}

// forwardStream limits the memory that unauthenticated senders can consume: memberlist buffers a stream before it verifies the key.
func (g *Gossip) forwardStream(conn net.Conn) {
	if !g.checkAddr(conn.RemoteAddr()) || g.numInboundStreams.Load() >= maxConcurrentStreams {
		conn.Close()
		return
	}
	g.numInboundStreams.Add(1)
	limited := &limitedConn{Conn: conn, remainingBytes: maxReadBytesPerStream, numOpen: &g.numInboundStreams}
	to := g.memberlist().transport
	select {
	case to.streams <- limited:
	case <-to.closed:
		limited.Close()
	}
}

// limitedConn fails reads once a stream exceeds maxReadBytesPerStream.
type limitedConn struct {
	net.Conn
	remainingBytes int
	numOpen        *atomic.Int64 // decremented by Close
	closed         atomic.Bool
}

func (c *limitedConn) Read(p []byte) (int, error) {
	if c.remainingBytes <= 0 {
		return 0, errOversized
	}
	n, err := c.Conn.Read(p[:min(len(p), c.remainingBytes)])
	c.remainingBytes -= n
	return n, err
}

func (c *limitedConn) Close() error {
	if !c.closed.Swap(true) {
		c.numOpen.Add(-1)
	}
	return c.Conn.Close()
}
