package transport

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

// dialTimeout bounds a TCP connect whose context has no deadline.
const dialTimeout = 5 * time.Second

// unackedDataTimeout is how long a SYN or data may stay unacknowledged before the kernel drops a connection. TCP doubles the
// pause between retransmissions, so without it a connection would stall, after a partition has healed, for up to as
// long as the partition lasted. A new connection works at once.
const unackedDataTimeout = 2 * time.Second

// Socket options that package syscall lacks.
const (
	optionUserTimeout       = 18 // TCP_USER_TIMEOUT
	optionBindAddressNoPort = 24 // IP_BIND_ADDRESS_NO_PORT
)

// setDialOptions is the net.Dialer.Control function for connections to other nodes. It ignores errors, because some
// sandboxes lack these options and connections work without them.
func setDialOptions(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, optionUserTimeout, int(unackedDataTimeout.Milliseconds()))
		// Let connect() choose the port. bind() needs one that no other connection uses, and the upstream connections of
		// a busy proxy can occupy them all.
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, optionBindAddressNoPort, 1)
	})
}

// Conn is an authenticated connection to another node.
type Conn struct {
	*tls.Conn
	link           *Link
	remoteNode     RemoteNode
	checkAdmission func(RemoteNode) error // checks that the remote node is still admitted
	idleSince      time.Time              // when the connection was returned to the pool
}

// RemoteNode returns the remote node.
func (c *Conn) RemoteNode() RemoteNode { return c.remoteNode }

// Close closes the connection.
func (c *Conn) Close() error {
	c.link.untrackConn(c)
	return c.Conn.Close()
}

// StreamLayer is the net.Listener and dialer for one ALPN protocol. Its connections are [*Conn].
type StreamLayer struct {
	link        *Link
	protocol    string
	acceptQueue chan *Conn
	closeOnce   sync.Once
	closed      chan struct{}
}

// acceptBacklog is how many connections may wait for Accept.
const acceptBacklog = 64

func newStreamLayer(l *Link, protocol string) *StreamLayer {
	return &StreamLayer{link: l, protocol: protocol, acceptQueue: make(chan *Conn, acceptBacklog), closed: make(chan struct{})}
}

// Accept waits for a connection.
func (s *StreamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-s.acceptQueue:
		return c, nil
	case <-s.closed:
	case <-s.link.ctx.Done():
	}
	return nil, net.ErrClosed
}

// Close unblocks Accept and rejects further connections. Accepted connections stay open.
func (s *StreamLayer) Close() error {
	s.closeOnce.Do(func() { close(s.closed) })
	return nil
}

// Addr returns the link's listening address.
func (s *StreamLayer) Addr() net.Addr { return s.link.opts.Listener.Addr() }

// enqueue passes a connection to Accept, or closes it if the layer is closed or its backlog is full.
func (s *StreamLayer) enqueue(c *Conn) {
	select {
	case <-s.closed:
	case <-s.link.ctx.Done():
	default:
		select {
		case s.acceptQueue <- c:
			return
		default:
		}
	}
	_ = c.Close() // the remote node will reconnect
}

// Dial connects to the node at addr. If that node rejects the connection, the error is a [*RefusedError].
func (s *StreamLayer) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := s.link.dial(ctx, addr, s.protocol)
	if err != nil {
		return nil, err // return a literal nil: a nil *Conn would be a non-nil net.Conn
	}
	return c, nil
}

// RefusedError reports that the remote node rejected the connection.
type RefusedError struct {
	Addr   string
	Reason string // the reason that the remote node sent
}

// Error returns the address and the reason.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("%s rejected the connection: %s", e.Addr, e.Reason)
}

// dial opens a connection for an ALPN protocol and waits for the remote node to accept or refuse it.
func (l *Link) dial(ctx context.Context, addr, protocol string) (*Conn, error) {
	raw, err := l.dialTCP(ctx, addr, protocol)
	if err != nil {
		return nil, err
	}
	return l.authenticate(ctx, raw, addr, protocol)
}

func connectError(addr string, cause error) error {
	return fmt.Errorf("connect to node at %s: %w", addr, cause)
}

func (l *Link) dialTCP(ctx context.Context, addr, protocol string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	defer context.AfterFunc(l.dialLifetime(protocol), cancel)()
	d := net.Dialer{LocalAddr: sourceAddr(l.opts.Listener.Addr(), addr), Control: setDialOptions}
	if protocol == protocolRaft { // enable TCP keepalive for Raft, so that a dead node is detected even while only waiting for its response
		d.KeepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second}
	}
	raw, err := l.opts.Host.Dialer(d)(ctx, "tcp", addr)
	if failed, ok := errors.AsType[*net.OpError](err); ok {
		failed.Source = nil // omit the source address from the error: it has no port yet
	}
	if err != nil {
		return nil, connectError(addr, err)
	}
	return raw, nil
}

// authenticate runs the client's side of the handshake on raw, and closes it if that fails.
func (l *Link) authenticate(ctx context.Context, raw net.Conn, addr, protocol string) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	defer context.AfterFunc(l.dialLifetime(protocol), cancel)()
	c := &Conn{link: l, checkAdmission: l.opts.AdmitNode}
	c.Conn = tls.Client(raw, l.tlsConfig(&c.remoteNode, protocol))
	err := l.clientHandshake(ctx, c, addr)
	if err == nil && protocol != protocolLoad {
		err = l.trackConn(c)
	}
	if err != nil {
		_ = raw.Close() // ignore the close error: the handshake error is returned
		return nil, connectError(addr, err)
	}
	return c, nil
}

// sourceAddr returns the source address for outbound connections, or nil to let the kernel choose. It is the listening
// address, by which other nodes know this one even on a multihomed machine.
func sourceAddr(listening net.Addr, to string) net.Addr {
	own, ok := listening.(*net.TCPAddr)
	at, err := netip.ParseAddrPort(to)
	if !ok || own.IP.IsUnspecified() || err != nil || at.Addr().Unmap().Is4() != (own.IP.To4() != nil) {
		return nil
	}
	return &net.TCPAddr{IP: own.IP, Zone: own.Zone}
}

// clientHandshake authenticates an outbound connection and reads the greeting, in which the remote node accepts or
// refuses it.
func (l *Link) clientHandshake(ctx context.Context, c *Conn, addr string) error {
	if err := c.HandshakeContext(ctx); err != nil {
		return err
	}
	if err := c.checkAdmission(c.remoteNode); err != nil {
		return fmt.Errorf("remote node %s is not admitted: %w", c.remoteNode.ID, err)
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
	return errors.Join(err, c.SetDeadline(time.Time{}))
}
