package link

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

	"github.com/weir-lb/weir/lb/errorlog"
)

// Limits for connections that are not yet authenticated.
const (
	maxHandshakes    = 64 // concurrent; one more closes the oldest
	handshakeTimeout = 5 * time.Second
	acceptRetryDelay = 50 * time.Millisecond // after an accept error, such as too many open files
)

// acceptLoop accepts connections until the listener is closed.
func (l *Link) acceptLoop() {
	for {
		c, err := l.o.Listener.Accept()
		switch {
		case err == nil && !l.checkSourceAddr(c):
			_ = c.Close()
		case err == nil:
			l.served.Go(func() { l.serve(c) })
		case errors.Is(err, net.ErrClosed):
			return
		default:
			if suppressed, shouldLog := l.repeats.Allow("accept", 1); shouldLog {
				l.o.Log(fmt.Sprintf("accept() failed: %v%s", err, errorlog.SuppressedSuffix(suppressed)))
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
	if l.o.Allow == nil {
		return true
	}
	if at, err := netip.ParseAddrPort(raw.RemoteAddr().String()); err == nil && l.o.Allow(at.Addr()) {
		return true
	}
	l.blockedConns.Add(1)
	l.logRejection(raw, errAddrNotAllowed)
	return false
}

var errAddrNotAllowed = errors.New("its address is not allowed")

// serve performs the handshake and dispatches the connection by protocol.
func (l *Link) serve(raw net.Conn) {
	if !l.trackHandshake(raw) {
		_ = raw.Close()
		return
	}
	c, protocol, err := l.serverHandshake(raw)
	l.untrackHandshake(raw)
	if err != nil {
		_ = raw.Close()
		l.logHandshakeError(raw, err)
		return
	}
	switch protocol {
	case protocolRaft:
		l.raft.enqueue(c)
	case protocolSync:
		l.sync.enqueue(c)
	default:
		l.serveCalls(c)
	}
}

// trackHandshake registers a handshake in progress. At the limit it closes the oldest, since a legitimate handshake
// takes milliseconds.
func (l *Link) trackHandshake(raw net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	if len(l.handshakes) >= maxHandshakes {
		_ = l.handshakes[0].Close() // its goroutine handles the error
		l.handshakes = slices.Delete(l.handshakes, 0, 1)
	}
	l.handshakes = append(l.handshakes, raw)
	return true
}

func (l *Link) untrackHandshake(raw net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.handshakes, raw); i >= 0 {
		l.handshakes = slices.Delete(l.handshakes, i, i+1)
	}
}

// serverHandshake authenticates the remote node, negotiates the protocol and sends the greeting.
func (l *Link) serverHandshake(raw net.Conn) (c *Conn, protocol string, err error) {
	ctx, cancel := context.WithTimeout(l.ctx, handshakeTimeout)
	defer cancel()
	c = &Conn{link: l, admit: l.o.Admit}
	t := tls.Server(raw, l.tlsConfig(&c.node, protocolCall, protocolRaft, protocolSync))
	if err := t.HandshakeContext(ctx); err != nil {
		return nil, "", err
	}
	c.Conn = t
	if protocol = t.ConnectionState().NegotiatedProtocol; protocol == "" {
		return nil, "", errors.New("it names no protocol")
	}
	if err := t.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, "", err
	}
	if protocol == protocolCall {
		c.admit = l.o.AdmitCaller
	}
	if err := c.admit(c.node); err != nil {
		err = fmt.Errorf("node %s: %w", c.node.ID, err)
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
		err = errors.New("it speaks no TLS")
	case errors.As(err, &opErr) && opErr.Op == "remote error":
		err = fmt.Errorf("it refuses this node's certificate, since it has another cluster secret or another cluster's name (%w)", opErr.Err)
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("its handshake was not done within %s", handshakeTimeout)
	case errors.Is(err, net.ErrClosed):
		err = errors.New("its handshake gave way to later ones")
	}
	l.logRejection(raw, err)
}

// logRejection logs a rejected connection, without repeats.
func (l *Link) logRejection(c net.Conn, reason error) {
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String()) // the source port is ephemeral
	if line := l.refusals.Message(host, reason.Error()); line != "" {
		l.o.Log(line)
	}
}
