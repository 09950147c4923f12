package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

const (
	maxDatagramSize = 64 << 10
	// receiveBufferSize is requested for the UDP socket, so that a burst of packets survives a pause. The kernel may grant less.
	receiveBufferSize = 2 << 20
	// socketRetryDelay follows an error of accept() or recvfrom(), such as too many open files.
	socketRetryDelay = 100 * time.Millisecond
)

// socketTransport is the memberlist.NodeAwareTransport of the gossip port. Unlike memberlist's own, it dials from the listen address,
// by which other nodes know this one even on a multihomed host. It also does not allocate 64 KB for each packet, which was 8% of
// the CPU time of a large cluster.
type socketTransport struct {
	addr     netip.AddrPort
	listener net.Listener
	udp      udpConn
	host     host.Host
	onError  func(error)
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	closed   chan struct{}
	readers  sync.WaitGroup
}

// udpConn is the part of *net.UDPConn that gossip uses.
type udpConn interface {
	net.PacketConn
	WriteToUDPAddrPort(packet []byte, to netip.AddrPort) (int, error)
	SetReadBuffer(bytes int) error
}

// listenSockets opens the TCP and the UDP port. Port 0 picks a free one. onError receives the errors of reading from them.
func listenSockets(h host.Host, addr netip.AddrPort, tasks *task.Supervisor, onError func(error)) (*socketTransport, error) {
	listener, err := h.Listen("tcp", addr.String())
	if err != nil {
		return nil, fmt.Errorf("gossip: cannot listen on %s: %w", addr, err)
	}
	addr = netip.AddrPortFrom(addr.Addr(), listener.Addr().(*net.TCPAddr).AddrPort().Port())
	packets, err := h.ListenPacket("udp", addr.String())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("gossip: cannot listen on %s: %w", addr, err), listener.Close())
	}
	udp := packets.(udpConn)
	_ = udp.SetReadBuffer(receiveBufferSize) // the default size works too
	t := &socketTransport{
		addr:     addr,
		listener: listener,
		udp:      udp,
		host:     h,
		onError:  onError,
		packets:  make(chan *memberlist.Packet),
		streams:  make(chan net.Conn),
		closed:   make(chan struct{}),
	}
	t.readers.Go(func() { tasks.Loop(t.closed, "gossip transport", t.readPackets) })
	t.readers.Go(func() { tasks.Loop(t.closed, "gossip transport", t.acceptStreams) })
	return t, nil
}

func (t *socketTransport) readPackets() {
	buffer := make([]byte, maxDatagramSize)
	for {
		n, from, err := t.udp.ReadFrom(buffer)
		if err != nil && !t.pauseAfter(err) {
			return
		}
		if n == 0 { // memberlist expects at least one byte
			continue
		}
		select {
		case t.packets <- &memberlist.Packet{Buf: bytes.Clone(buffer[:n]), From: from, Timestamp: time.Now()}:
		case <-t.closed:
		}
	}
}

func (t *socketTransport) acceptStreams() {
	for {
		conn, err := t.listener.Accept()
		if err != nil {
			if !t.pauseAfter(err) {
				return
			}
			continue
		}
		select {
		case t.streams <- conn:
		case <-t.closed:
			conn.Close()
		}
	}
}

// pauseAfter reports an error of a socket and waits briefly. It returns false if the transport is shut down.
func (t *socketTransport) pauseAfter(err error) bool {
	if errors.Is(err, net.ErrClosed) {
		return false
	}
	t.onError(err)
	select {
	case <-time.After(socketRetryDelay):
		return true
	case <-t.closed:
		return false
	}
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *socketTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.addr.Addr().Unmap().AsSlice(), int(t.addr.Port()), nil
}

// PacketCh implements memberlist.Transport.
func (t *socketTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *socketTransport) StreamCh() <-chan net.Conn { return t.streams }

// WriteTo implements memberlist.Transport.
func (t *socketTransport) WriteTo(packet []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err == nil {
		_, err = t.udp.WriteToUDPAddrPort(packet, to)
	}
	return time.Now(), err
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *socketTransport) WriteToAddress(packet []byte, to memberlist.Address) (time.Time, error) {
	return t.WriteTo(packet, to.Addr)
}

// DialTimeout implements memberlist.Transport.
func (t *socketTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var d net.Dialer
	if to, err := netip.ParseAddrPort(addr); err == nil && to.Addr().Unmap().Is4() == t.addr.Addr().Is4() {
		d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(t.addr.Addr(), 0))
	}
	conn, err := t.host.Dialer(d)(ctx, "tcp", addr)
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		failed.Source = nil // omit the source address from the error: it has no port yet
	}
	return conn, err
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *socketTransport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(to.Addr, timeout)
}

// Shutdown implements memberlist.Transport.
func (t *socketTransport) Shutdown() error {
	close(t.closed)
	err := errors.Join(t.listener.Close(), t.udp.Close())
	t.readers.Wait()
	return err
}
