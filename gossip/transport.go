package gossip

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	maxReadBytesPerStream = 4 << 20 // read limit per TCP connection on the gossip port; enough for a member list of thousands of nodes
	maxConcurrentStreams  = 64      // maximum concurrent TCP connections on the gossip port
)

var errOversized = errors.New("message exceeds the size limit")

// limitedTransport wraps memberlist's transport to limit the memory that unauthenticated senders can consume:
// memberlist buffers a stream before it verifies the key. Traffic from disallowed addresses never reaches memberlist.
type limitedTransport struct {
	memberlist.NodeAwareTransport
	allowAddr      func(netip.Addr) bool // nil allows all addresses
	onReject       func(from string)     // called for a disallowed address
	packets        chan *memberlist.Packet
	streams        chan net.Conn
	numOpenStreams atomic.Int64
	done           chan struct{}
}

func (g *Gossip) newLimitedTransport(t memberlist.NodeAwareTransport) *limitedTransport {
	b := &limitedTransport{
		NodeAwareTransport: t, allowAddr: g.opts.AllowAddr, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), done: make(chan struct{}),
		onReject: func(from string) { g.logger.logRejection(&g.counters.disallowedAddr, from, errAddrNotAllowed.Error()) },
	}
	go g.opts.Tasks.Loop(nil, "gossip transport", b.run) // memberlist's Shutdown blocks unless its packets are read
	return b
}

// errAddrNotAllowed is the reason for rejecting traffic from a disallowed address.
var errAddrNotAllowed = errors.New("address is not in the cluster's allow list")

// checkAddr reports whether a sender is allowed, and calls onReject if not.
func (b *limitedTransport) checkAddr(from net.Addr) bool {
	if b.allowAddr == nil || isAllowed(b.allowAddr, from.String()) {
		return true
	}
	b.onReject(from.String())
	return false
}

// isAllowed reports whether an ip:port address is allowed. An unparsable address is not.
func isAllowed(allow func(netip.Addr) bool, addr string) bool {
	at, err := netip.ParseAddrPort(addr)
	return err == nil && allow(at.Addr())
}

// PacketCh implements memberlist.Transport.
func (b *limitedTransport) PacketCh() <-chan *memberlist.Packet { return b.packets }

// run forwards the allowed packets and streams to memberlist.
func (b *limitedTransport) run() {
	for {
		select {
		case p := <-b.NodeAwareTransport.PacketCh():
			if !b.checkAddr(p.From) {
				continue
			}
			select {
			case b.packets <- p:
			case <-b.done:
			}
		case conn := <-b.NodeAwareTransport.StreamCh():
			if !b.checkAddr(conn.RemoteAddr()) {
				conn.Close()
				continue
			}
			if b.numOpenStreams.Add(1) > maxConcurrentStreams {
				b.numOpenStreams.Add(-1)
				conn.Close()
				continue
			}
			select {
			case b.streams <- &limitedConn{Conn: conn, remainingBytes: maxReadBytesPerStream, transport: b}:
			case <-b.done:
				conn.Close()
			}
		case <-b.done:
			return
		}
	}
}

// StreamCh implements memberlist.Transport.
func (b *limitedTransport) StreamCh() <-chan net.Conn { return b.streams }

// Shutdown implements memberlist.Transport.
func (b *limitedTransport) Shutdown() error {
	err := b.NodeAwareTransport.Shutdown()
	close(b.done)
	return err
}

// limitedConn fails reads once a stream exceeds maxReadBytesPerStream.
type limitedConn struct {
	net.Conn
	remainingBytes int
	transport      *limitedTransport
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
		c.transport.numOpenStreams.Add(-1)
	}
	return c.Conn.Close()
}

// sourceBoundTransport dials streams from the listen address, which is also the source of its packets. Other nodes know this
// node by that address, even on a multihomed host.
type sourceBoundTransport struct {
	*memberlist.NetTransport
	localAddr netip.Addr
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *sourceBoundTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var d net.Dialer
	if to, err := netip.ParseAddrPort(a.Addr); err == nil && to.Addr().Unmap().Is4() == t.localAddr.Is4() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(t.localAddr, 0))
	}
	conn, err := d.DialContext(ctx, "tcp", a.Addr)
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		failed.Source = nil // omit the source address from the error: it has no port yet
	}
	return conn, err
}
