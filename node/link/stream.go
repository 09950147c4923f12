package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// dialTimeout bounds a dial whose context has no deadline.
const dialTimeout = 5 * time.Second

// userTimeout is how long a SYN or data may stay unacknowledged before the kernel drops a connection. TCP doubles the
// pause between retransmissions, so without it a connection would stall, after a partition has healed, for up to as
// long as the partition lasted. A new connection works at once.
const userTimeout = 2 * time.Second

// setUserTimeout is a net.Dialer.Control.
func setUserTimeout(_, _ string, c syscall.RawConn) error {
	const tcpUserTimeout = 0x12 // TCP_USER_TIMEOUT
	return c.Control(func(fd uintptr) {
		// Some sandboxes lack the option; they only recover more slowly.
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout, int(userTimeout.Milliseconds()))
	})
}

// Conn is an authenticated connection to another node.
type Conn struct {
	*tls.Conn
	link      *Link
	node      Node
	admit     func(Node) error // checks that the remote node is still admitted
	idleSince time.Time        // when it was returned to the pool
}

// Node returns the remote node.
func (c *Conn) Node() Node { return c.node }

// Close closes the connection.
func (c *Conn) Close() error {
	c.link.untrackConn(c)
	return c.Conn.Close()
}

// StreamLayer is the net.Listener and dialer for one ALPN protocol. Its connections are [*Conn].
type StreamLayer struct {
	link     *Link
	protocol string
	accepted chan *Conn
	once     sync.Once
	closed   chan struct{}
}

// streamBacklog is how many connections may wait for Accept.
const streamBacklog = 64

func newStreamLayer(l *Link, protocol string) *StreamLayer {
	return &StreamLayer{link: l, protocol: protocol, accepted: make(chan *Conn, streamBacklog), closed: make(chan struct{})}
}

// Accept waits for a connection.
func (s *StreamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return c, nil
	case <-s.closed:
	case <-s.link.ctx.Done():
	}
	return nil, net.ErrClosed
}

// Close unblocks Accept and rejects further connections. Accepted connections stay open.
func (s *StreamLayer) Close() error {
	s.once.Do(func() { close(s.closed) })
	return nil
}

// Addr returns the link's listening address.
func (s *StreamLayer) Addr() net.Addr { return s.link.o.Listener.Addr() }

// enqueue passes a connection to Accept, or closes it if the layer is closed or its backlog is full.
func (s *StreamLayer) enqueue(c *Conn) {
	select {
	case <-s.closed:
	case <-s.link.ctx.Done():
	default:
		select {
		case s.accepted <- c:
			return
		default:
		}
	}
	_ = c.Close() // the remote side dials again
}

// Dial connects to the node at addr. If that node rejects the connection, the error is a [*RefusedError].
func (s *StreamLayer) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := s.link.dial(ctx, addr, s.protocol)
	if err != nil {
		return nil, err // not c: a nil *Conn would be a non-nil net.Conn
	}
	return c, nil
}

// RefusedError reports that the remote node rejected the connection.
type RefusedError struct {
	Addr   string
	Reason string // as sent by that node
}

// Error returns the address and the reason.
func (e *RefusedError) Error() string { return fmt.Sprintf("%s refuses: %s", e.Addr, e.Reason) }

// dial opens a connection for a protocol and waits for the greeting.
func (l *Link) dial(ctx context.Context, addr, protocol string) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	d := net.Dialer{LocalAddr: l.localAddr(addr), Control: setUserTimeout}
	if protocol == protocolRaft { // with keepalive probes, userTimeout also ends a wait for a lost response
		d.KeepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second}
	}
	raw, err := d.DialContext(ctx, "tcp", addr)
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		failed.Source = nil // uninformative: no source port was chosen yet
	}
	if err != nil {
		return nil, fmt.Errorf("node at %s: %w", addr, err)
	}
	c := &Conn{link: l, admit: l.o.Admit}
	c.Conn = tls.Client(raw, l.tlsConfig(&c.node, protocol))
	if err := l.clientHandshake(ctx, c, addr); err != nil {
		return nil, errors.Join(fmt.Errorf("node at %s: %w", addr, err), closeQuietly(raw))
	}
	return c, nil
}

// localAddr returns the source address for outbound connections, or nil to let the kernel choose. It is the listening
// address, by which other nodes know this one even on a multihomed machine.
func (l *Link) localAddr(to string) net.Addr {
	own, ok := l.o.Listener.Addr().(*net.TCPAddr)
	at, err := netip.ParseAddrPort(to)
	if !ok || own.IP.IsUnspecified() || err != nil || at.Addr().Unmap().Is4() != (own.IP.To4() != nil) {
		return nil
	}
	return &net.TCPAddr{IP: own.IP, Zone: own.Zone}
}

// closeQuietly closes a failed connection and always returns nil.
func closeQuietly(c net.Conn) error {
	_ = c.Close() // the earlier error is more useful
	return nil
}

// clientHandshake authenticates an outbound connection and reads the greeting.
func (l *Link) clientHandshake(ctx context.Context, c *Conn, addr string) error {
	if err := c.HandshakeContext(ctx); err != nil {
		return err
	}
	if err := c.admit(c.node); err != nil {
		return fmt.Errorf("it is node %s: %w", c.node.ID, err)
	}
	deadline, _ := ctx.Deadline()
	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	greeting, err := readFrame(c)
	if err != nil {
		return err
	}
	status, reason, err := decodeResponse(greeting)
	if err == nil && status != statusOK {
		err = &RefusedError{addr, string(reason)}
	}
	return errors.Join(err, c.SetDeadline(time.Time{}), l.trackConn(c))
}
