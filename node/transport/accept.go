package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

// Limits for connections that are not yet authenticated.
const (
	// At maxConcurrentHandshakes, a new handshake closes the oldest. All nodes connect to a new leader at once, so it is well above
	// the largest supported cluster.
	maxConcurrentHandshakes = 256
	// handshakeTimeout is long, because a handshake that times out on an overloaded node is repeated, and adds to the load.
	handshakeTimeout = 15 * time.Second
	acceptRetryDelay = 50 * time.Millisecond // after an accept error, such as too many open files
)

// acceptLoop accepts connections until the listener is closed.
func (l *Link) acceptLoop() {
	for {
		c, err := l.opts.Listener.Accept()
		switch {
		case err == nil && (!l.checkSourceAddr(c) || !l.trackHandshake(c)):
			_ = c.Close()
		case err == nil:
			l.wg.Go(func() {
				if err := l.opts.Tasks.Run("cluster connection", func() error { return l.serve(c) }); err != nil {
					_ = c.Close()
				}
			})
		case errors.Is(err, net.ErrClosed):
			return
		default:
			if suppressed, shouldLog := l.acceptErrorThrottle.Allow("accept", 1); shouldLog {
				l.opts.Log(fmt.Sprintf("accept() failed: %v%s", err, errorlog.SuppressedCountSuffix(suppressed)))
			}
			select {
			case <-time.After(acceptRetryDelay):
			case <-l.ctx.Done():
				return
			}
		}
	}
}

// checkSourceAddr reports whether a connection comes from an allowed address, and logs it if not. It runs before the
// first read.
func (l *Link) checkSourceAddr(raw net.Conn) bool {
	if l.opts.AllowAddr == nil {
		return true
	}
	if at, err := netip.ParseAddrPort(raw.RemoteAddr().String()); err == nil && l.opts.AllowAddr(at.Addr()) {
		return true
	}
	l.blockedConnCount.Add(1)
	l.logRejection(raw, errAddrNotAllowed)
	return false
}

var errAddrNotAllowed = errors.New(`source address is not permitted by the "allow" directive`)

// serve performs the handshake and dispatches the connection by protocol. If it returns an error, the caller closes raw.
func (l *Link) serve(raw net.Conn) error {
	c, protocol, err := l.serverHandshake(raw)
	l.untrackHandshake(raw)
	if err != nil {
		l.logHandshakeError(raw, err)
		return err
	}
	switch protocol {
	case protocolJoin:
		l.serveJoin(c.Conn)
	case protocolRaft:
		l.raftLayer.enqueue(c)
	case protocolLoad:
		l.loadLayer.enqueue(c)
	case protocolGossip:
		l.gossipLayer.enqueue(c)
	default:
		l.serveCalls(c)
	}
	return nil
}

// trackHandshake registers a TLS handshake in progress. At maxConcurrentHandshakes it closes the oldest, since a
// legitimate handshake takes milliseconds. Only acceptLoop calls it, so that the order is that of arrival.
func (l *Link) trackHandshake(raw net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	if len(l.handshakingConns) >= maxConcurrentHandshakes {
		_ = l.handshakingConns[0].Close() // ignore the error: closing only aborts the oldest handshake, whose goroutine handles the failure
		l.handshakingConns = slices.Delete(l.handshakingConns, 0, 1)
	}
	l.handshakingConns = append(l.handshakingConns, raw)
	return true
}

func (l *Link) untrackHandshake(raw net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.handshakingConns, raw); i >= 0 {
		l.handshakingConns = slices.Delete(l.handshakingConns, i, i+1)
	}
}

// serverHandshake authenticates the remote node, negotiates the protocol and sends the greeting, a status that accepts
// or refuses the connection.
func (l *Link) serverHandshake(raw net.Conn) (c *Conn, protocol string, err error) {
	ctx, cancel := context.WithTimeout(l.ctx, handshakeTimeout)
	defer cancel()
	c = &Conn{link: l, checkAdmission: l.opts.AdmitNode}
	conf := l.tlsConfig(&c.remoteNode, protocolRPC, protocolRaft, protocolGossip, protocolLoad)
	var joinConf *tls.Config
	var serverName string
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		joinConf = l.joinServerConfig(hello)
		serverName = hello.ServerName
		return joinConf, nil
	}
	t := tls.Server(raw, conf)
	c.Conn = t
	err = t.HandshakeContext(ctx)
	if joinConf != nil { // the client is no node, so it gets no other protocol
		l.reportJoinHandshakeError(raw, serverName, err)
		return c, protocolJoin, err
	}
	if err != nil {
		return nil, "", err
	}
	protocol = t.ConnectionState().NegotiatedProtocol
	if protocol == "" {
		return nil, "", errors.New("remote node negotiated no ALPN protocol")
	}
	if err := t.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, "", err
	}
	if protocol == protocolRPC {
		c.checkAdmission = l.opts.AdmitRPCCaller
	}
	if err := c.checkAdmission(c.remoteNode); err != nil {
		err = fmt.Errorf("node %s is not admitted: %w", c.remoteNode.ID, err)
		return nil, "", errors.Join(err, writeFrame(t, encodeResponse(statusRefused, []byte(err.Error()))), t.Close())
	}
	if err := writeFrame(t, encodeResponse(statusOK, nil)); err != nil {
		return nil, "", err
	}
	if err := errors.Join(t.SetDeadline(time.Time{}), l.trackConn(c)); err != nil {
		return nil, "", err
	}
	return c, protocol, nil
}

// logHandshakeError logs why a handshake failed. It ignores connections that closed without sending anything (port
// checks) and errors caused by this link's shutdown.
func (l *Link) logHandshakeError(raw net.Conn, err error) {
	var notTLS tls.RecordHeaderError
	var opErr *net.OpError
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), l.ctx.Err() != nil:
		return
	case errors.As(err, &notTLS):
		err = errors.New("remote host did not start a TLS handshake")
	case errors.As(err, &opErr) && opErr.Op == "remote error":
		err = fmt.Errorf("remote node rejected this node's certificate because its cluster secret or cluster name differs (%w)", opErr.Err)
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("TLS handshake timed out after %s", handshakeTimeout)
	case errors.Is(err, net.ErrClosed):
		err = errors.New("TLS handshake aborted: too many concurrent handshakes")
	}
	l.logRejection(raw, err)
}

// logRejection logs why an inbound connection was rejected. Repeated messages for the same host are throttled.
func (l *Link) logRejection(c net.Conn, reason error) {
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String()) // log only the host, since the source port differs for each connection
	if line := l.rejectionThrottle.Message(host, reason.Error()); line != "" {
		l.opts.Log(line)
	}
}
